package main

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
)

// skipUnlessNamed skips a test unless the flag -run asks for it by name.
func skipUnlessNamed(t *testing.T) {
	if !strings.Contains(flag.Lookup("test.run").Value.String(), strings.TrimPrefix(t.Name(), "Test")) {
		t.Skip("runs only with -run " + t.Name())
	}
}

// Some results depend on how goroutines take turns. For these, README.md shows an example, and its text says what all
// runs have in common. The same is written here as a pattern for each exercise, which both example and run must match.
var varying = map[string]string{
	"1": `Arrived: first abcdefgh[i-z]{0,17}, then .*`,
	"2": `Arrived: [a-z]* \.\.\. stuck`,
	"3": `Arrived: [a-y]* \.\.\. stuck`,
	"4": `Arrived: first "abcde[f-y]* \.\.\. stuck", second " \.\.\. stuck"`,
	"5": `Arrived: ` + alphabet + `, though \d+ connections were cut\.`,
}

// TestExercises follows README.md. It applies each exercise's diff blocks to a copy of the steps, and runs the commands
// of its console blocks, in the order in which they are written.
func TestExercises(t *testing.T) {
	skipUnlessNamed(t)
	blocks := regexp.MustCompile("(?ms)^```(\\w*)\n(.*?)^```$")
	sections := strings.Split(readFile(t, "README.md"), "\n## ")
	if len(sections) != 10 {
		t.Fatalf("README.md has %d sections, want an introduction, seven exercises and two more", len(sections))
	}
	for _, section := range sections[1:8] {
		number, _, _ := strings.Cut(section, ".")
		t.Run(number, func(t *testing.T) {
			t.Parallel()
			module, last := copySteps(t), ""
			for _, block := range blocks.FindAllStringSubmatch(section, -1) {
				last = block[1]
				switch last {
				case "diff":
					applyDiff(t, module, block[2])
				case "console":
					checkConsole(t, module, block[2], varying[number])
				default:
					t.Fatalf("a block is neither diff nor console:\n%s", block[0])
				}
			}
			if last != "console" {
				t.Error("the exercise does not end by showing what happens")
			}
		})
	}
	t.Run("breakpoint", testBreakpoint)
	t.Run("failed accept", testFailedAccept)
	t.Run("deadlock", testDeadlock)
	t.Run("second provider", testSecondProvider)
}

// testDeadlock checks the advice of the introduction, with a sender that waits for room in the mailbox.
func testDeadlock(t *testing.T) {
	t.Setenv("CGO_ENABLED", "0")
	module := copySteps(t)
	applyDiff(t, module, `@@ step1.go @@
-		default:
-			traceOverflow(msg)
`)
	output, _ := runIn(t, module, "go run ./cmd/steps 1", "")
	if !regexp.MustCompile(`(?s)deadlock!.*\.deliver\([^\n]*\n[^\n]*step1\.go:\d+`).MatchString(output) {
		t.Errorf("Go does not say where the producer waits:\n%s", output)
	}
}

// testSecondProvider checks that step 5 notices that the closed node is unlisted, though the seed has letters, too.
func testSecondProvider(t *testing.T) {
	t.Parallel()
	module := copySteps(t)
	applyDiff(t, module, `@@ step5.go @@
-	spawnReceptionist(seed.system, seed.host, nil) // the seed is an ordinary node, here without services
+	spawnReceptionist(seed.system, seed.host, map[string]ref{"letters": spawnProducer(seed.system)})
`)
	if output, _ := runIn(t, module, "go run ./cmd/steps 5", ""); !strings.Contains(output, "The closed node is unlisted.") {
		t.Error(output)
	}
}

// testFailedAccept checks that both kinds of node end the program with the cause, if they cannot accept a connection.
func testFailedAccept(t *testing.T) {
	t.Parallel()
	for _, step := range []string{"4", "6"} {
		module := copySteps(t)
		applyDiff(t, module, "@@ step"+step+`.go @@
+	listener.(*net.TCPListener).SetDeadline(time.Now())
 	n := &node{system: newSystem(listener.Addr().String())}
`)
		if output, ok := runIn(t, module, "go run ./cmd/steps "+step, ""); ok || !strings.Contains(output, "accept tcp") {
			t.Errorf("step %s does not fail with the error of Accept:\n%s", step, output)
		}
	}
}

// testBreakpoint checks that the steps go on after a pause that is longer than their patience, as at a breakpoint.
func testBreakpoint(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("needs the signals STOP and CONT")
	}
	t.Parallel()
	module := copySteps(t)
	applyDiff(t, module, `@@ step2.go @@
 	"math/rand/v2"
+	"os/exec"
@@ step2.go @@
 		for _, letter := range alphabet {
+			if letter == 'a' {
+				time.Sleep(moment) // so that readSlowly is waiting
+				exec.Command("sh", "-c", "kill -STOP $PPID; sleep 3; kill -CONT $PPID").Run()
+				time.Sleep(moment) // so that it notices the time before the letter
+			}
`)
	for _, step := range []string{"2", "3"} {
		if output, ok := runIn(t, module, "go run ./cmd/steps "+step, ""); !ok {
			t.Error(output)
		}
	}
}

// copySteps returns the directory of a new module that holds a copy of the steps.
func copySteps(t *testing.T) string {
	module := t.TempDir()
	if err := os.CopyFS(filepath.Join(module, "cmd", "steps"), os.DirFS(".")); err != nil {
		t.Fatal(err)
	}
	writeFile(t, filepath.Join(module, "go.mod"), readFile(t, "../../go.mod"))
	return module
}

// applyDiff changes a copy of the steps. Each hunk begins with a line such as "@@ step3.go, in produce @@".
func applyDiff(t *testing.T, module, diff string) {
	for _, hunk := range strings.Split("\n"+strings.TrimSuffix(diff, "\n"), "\n@@ ")[1:] {
		lines := strings.Split(hunk, "\n")
		before, after := "\n", "\n"
		for _, line := range lines[1:] {
			if line[0] != '+' {
				before += line[1:] + "\n"
			}
			if line[0] != '-' {
				after += line[1:] + "\n"
			}
		}
		name := lines[0][:strings.IndexAny(lines[0], ", ")]
		path := filepath.Join(module, "cmd", "steps", name)
		text := readFile(t, path)
		if n := strings.Count(text, before); n != 1 {
			t.Fatalf("%s has these lines %d times, want once:%s", name, n, before)
		}
		writeFile(t, path, strings.Replace(text, before, after, 1))
	}
}

// checkConsole runs each command of a console block several times, with and without the race detector. A command must
// print the lines below it, among others, and must fail if and only if they say so.
func checkConsole(t *testing.T, module, console, varying string) {
	for _, transcript := range strings.Split("\n"+strings.TrimSuffix(console, "\n"), "\n$ ")[1:] {
		lines := strings.Split(transcript, "\n")
		command, _, _ := strings.Cut(lines[0], " | grep ") // the lines are looked for in the whole output
		shown := lines[1:]
		mustFail := slices.Contains(shown, "exit status 1") || slices.Contains(shown, "FAIL")
		for _, flags := range []string{"", "", "", "-race", "-race"} {
			output, ok := runIn(t, module, command, flags)
			if strings.Contains(output, "DATA RACE") {
				t.Fatalf("%s has a data race:\n%s", command, output)
			}
			if ok == mustFail {
				t.Fatalf("%s: success is %v, want %v:\n%s", command, ok, !mustFail, output)
			}
			for _, line := range shown {
				if !patternFor(strings.TrimSpace(line), varying).MatchString(output) {
					t.Fatalf("%s does not print %q:\n%s", command, line, output)
				}
			}
		}
	}
}

// patternFor returns a pattern that finds a line of README.md in a command's output.
func patternFor(line, varying string) *regexp.Regexp {
	if varying != "" && regexp.MustCompile("^"+varying+"$").MatchString(line) {
		return regexp.MustCompile(`(?m)^ *` + varying + `$`)
	}
	return regexp.MustCompile(`(?m)^ *` + regexp.QuoteMeta(line) + `( *\t.*)?$`) // go test adds columns after "ok"
}

func runIn(t *testing.T, module, command, flags string) (output string, ok bool) {
	words := strings.Fields(command)
	cmd := exec.CommandContext(t.Context(), words[0], words[1:]...)
	cmd.Dir = module
	cmd.Env = append(os.Environ(), "GOWORK=off", "GOFLAGS=-count=1 "+flags)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil { // it has not even started
		t.Fatal(err)
	}
	return string(out), err == nil
}

func readFile(t *testing.T, path string) string {
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func writeFile(t *testing.T, path, text string) {
	if err := os.WriteFile(path, []byte(text), 0o666); err != nil {
		t.Fatal(err)
	}
}
