package simtest

import (
	"testing"

	"casty"
)

// Landmarks is the key of a service by which tests recognize a node.
var Landmarks = casty.NewServiceKey[int]("landmarks")

// NodeWithLandmark starts a node that has that service.
func NodeWithLandmark(t *testing.T, w *World, host string, seeds ...string) *casty.System {
	t.Helper()
	node := w.Node(t, host, seeds...)
	Spawn(t, node, "landmark", casty.Discoverable(Landmarks, Idle[int]))
	return node
}

// WantCluster checks that systems list these nodes as members, and their landmarks.
func WantCluster(t *testing.T, nodes []string, systems ...*casty.System) {
	t.Helper()
	for _, s := range systems {
		services := []string{}
		for _, instance := range casty.Lookup(s, Landmarks).Instances {
			services = append(services, instance.Node)
		}
		WantEqual(t, casty.Members(s), nodes, " are the members in ", s.Address())
		WantEqual(t, services, nodes, " have landmarks in ", s.Address())
	}
}
