package main

// These tests check what the upper parts guarantee. They run on a simulated network in simulated time, with the default
// heartbeat, so a Sleep takes no real time, and a test fails if it leaves a goroutine behind.

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"time"

	"casty"
	"casty/cmd/simnet"
	"casty/cmd/simtest"
)

var errDiskFull = errors.New("the disk is full")

type simulation struct {
	t       *testing.T
	network *simnet.Network
}

func simulate(t *testing.T, test func(*testing.T, simulation)) {
	simtest.InBubble(t, func(t *testing.T) {
		network := simnet.New(1)
		network.Set(simnet.Conditions{Latency: time.Millisecond})
		test(t, simulation{t, network})
	})
}

// simulateOften repeats a test of an interrupted producer. A wrong call of Complete races with the producer's stop, so
// the consumer sees it in only about half of the runs.
func simulateOften(t *testing.T, test func(*testing.T, simulation)) {
	for range 30 {
		simulate(t, test)
	}
}

func (s simulation) config(host string, seeds ...string) casty.Config {
	cfg := casty.Config{
		Listener: s.network.Listen(host),
		Dial:     s.network.Dialer(host),
		Logger:   slog.New(slog.DiscardHandler),
	}
	for _, seed := range seeds {
		cfg.Seeds = append(cfg.Seeds, seed+":1")
	}
	return cfg
}

// A task is a process of a simulation.
type task struct {
	cancel context.CancelFunc
	done   chan struct{}
	err    error
}

func (s simulation) start(host string, main func(context.Context, casty.Config) error, seeds ...string) *task {
	ctx, cancel := context.WithCancel(s.t.Context())
	task, cfg := &task{cancel: cancel, done: make(chan struct{})}, s.config(host, seeds...)
	go func() {
		defer close(task.done)
		task.err = main(ctx, cfg)
	}()
	s.t.Cleanup(func() { <-task.done })
	return task
}

// wait checks that a task ends within ten minutes, and returns its error.
func (s simulation) wait(task *task) error {
	s.t.Helper()
	select {
	case <-task.done:
	case <-time.After(10 * time.Minute):
		s.t.Fatal("the process has not ended")
	}
	return task.err
}

// wantEnd checks that a task ends with the given error, or with nil.
func (s simulation) wantEnd(task *task, want error) {
	s.t.Helper()
	if err := s.wait(task); !errors.Is(err, want) {
		s.t.Fatalf("the process has returned %v, want %v", err, want)
	}
}

// wantFailure checks that a consumer ends with the cause that was given to Fail, which sends only its text.
func (s simulation) wantFailure(consumer *task, cause error) {
	s.t.Helper()
	if err := s.wait(consumer); err == nil || !strings.HasSuffix(err.Error(), cause.Error()) {
		s.t.Fatalf("the process has returned %v, want an error that ends with %q", err, cause)
	}
}

// cutOff keeps a host from all others.
func (s simulation) cutOff(host string) {
	for _, route := range []simnet.Route{{From: host}, {To: host}} {
		s.network.Block(route, simnet.ErrNoAnswer)
		s.network.Lose(route)
	}
}

// isolate cuts a host off for a while.
func (s simulation) isolate(host string, d time.Duration) {
	s.cutOff(host)
	time.Sleep(d)
	s.network.Unblock(simnet.Route{From: host})
	s.network.Unblock(simnet.Route{To: host})
}

// wantEachOnce checks that n things have been handled, and none of them twice.
func wantEachOnce(t *testing.T, handled *tally, n int) {
	t.Helper()
	if handled.distinct() != n || len(handled.repeated()) > 0 {
		t.Errorf("%d of %d were handled, and these twice: %v", handled.distinct(), n, handled.repeated())
	}
}

// ---- collect

func (s simulation) startCollector(handle func(Event) error) *task {
	return s.start("collector", func(ctx context.Context, cfg casty.Config) error { return collect(ctx, cfg, handle) })
}

// startPublisher starts a producer that has n events so far.
func (s simulation) startPublisher(n int) (*task, chan<- Event) {
	events := make(chan Event, n+1)
	for number := range n {
		events <- Event{Number: number}
	}
	main := func(ctx context.Context, cfg casty.Config) error { return publish(ctx, cfg, events) }
	return s.start("producer", main, "collector"), events
}

// slowHandler takes a second for each event.
func slowHandler(handled *tally) func(Event) error {
	return func(event Event) error {
		time.Sleep(time.Second)
		handled.add(event.Number)
		return nil
	}
}

func TestCollectorWaitsForASilentProducer(t *testing.T) {
	// The producer leaves the listing; the consumer gives up; the collector forgets the producer's node.
	for _, silence := range []time.Duration{10 * time.Second, 35 * time.Second, 5 * time.Minute} {
		t.Run(silence.String(), func(t *testing.T) {
			simulate(t, func(t *testing.T, s simulation) {
				handled := newTally()
				s.startCollector(slowHandler(handled))
				producer, events := s.startPublisher(3)
				time.Sleep(10 * time.Second)
				s.isolate("producer", silence)
				events <- Event{Number: 3}
				close(events)
				s.wantEnd(producer, nil)
				wantEachOnce(t, handled, 4)
			})
		})
	}
}

func TestCollectorIsRestartedWithoutLossOrRepeat(t *testing.T) {
	simulate(t, func(t *testing.T, s simulation) {
		handled := newTally()
		producer, events := s.startPublisher(100)
		close(events)
		for range 3 {
			collector := s.startCollector(slowHandler(handled))
			time.Sleep(10500 * time.Millisecond)
			collector.cancel()
			s.wantEnd(collector, nil)
		}
		s.startCollector(slowHandler(handled))
		s.wantEnd(producer, nil)
		wantEachOnce(t, handled, 100)
	})
}

func TestCollectorHandlesWhatAStoppedProducerHasSent(t *testing.T) {
	simulate(t, func(t *testing.T, s simulation) {
		handled := newTally()
		s.startCollector(slowHandler(handled))
		producer, _ := s.startPublisher(100)
		time.Sleep(10 * time.Second)
		producer.cancel()
		s.wantEnd(producer, context.Canceled)
		time.Sleep(2 * time.Minute)
		wantEachOnce(t, handled, 100)
	})
}

func TestEventComesAgainIfItsHandlerFails(t *testing.T) {
	simulate(t, func(t *testing.T, s simulation) {
		var calls []int
		collector := s.startCollector(func(event Event) error {
			calls = append(calls, event.Number)
			if len(calls) == 2 {
				return errors.New("not now")
			}
			return nil
		})
		producer, events := s.startPublisher(3)
		close(events)
		s.wantEnd(producer, nil)
		collector.cancel()
		s.wantEnd(collector, nil)
		if want := []int{0, 1, 1, 2}; !slices.Equal(calls, want) {
			t.Errorf("the handler got %v, want %v", calls, want)
		}
	})
}

func TestInterruptedCollectorLogsOnlyAFailure(t *testing.T) {
	defer log.SetOutput(log.Writer())
	for _, failure := range []error{errDiskFull, nil} {
		var logged bytes.Buffer
		log.SetOutput(&logged)
		simulate(t, func(t *testing.T, s simulation) {
			s.startPublisher(1)
			collector := s.startCollector(func(Event) error {
				time.Sleep(time.Minute)
				return failure
			})
			time.Sleep(10 * time.Second)
			collector.cancel()
			s.wantEnd(collector, nil)
		})
		if strings.Contains(logged.String(), "cannot collect") != (failure != nil) {
			t.Errorf("the handler has returned %v, and the log says %q", failure, &logged)
		}
	}
}

// ---- request

func (s simulation) startServer(open Opener) *task {
	return s.start("server", func(ctx context.Context, cfg casty.Config) error { return serveFiles(ctx, cfg, open) })
}

func (s simulation) startDownload(path string) *task {
	main := func(ctx context.Context, cfg casty.Config) error { return download(ctx, cfg, "log", path) }
	return s.start("client", main, "server")
}

func wantReaders(t *testing.T, file *growingFile, want int) {
	t.Helper()
	if got := file.state().readers; got != want {
		t.Fatalf("the server has %d files open, want %d", got, want)
	}
}

func wantCopy(t *testing.T, original *growingFile, path string) {
	t.Helper()
	copied, err := os.ReadFile(path)
	if want := original.state().data; err != nil || !bytes.Equal(copied, want) {
		t.Errorf("the copy of %d bytes differs from the original of %d; error: %v", len(copied), len(want), err)
	}
}

func TestHealthyClientWaitsOnAQuietStream(t *testing.T) {
	simulate(t, func(t *testing.T, s simulation) {
		original, path := new(growingFile), filepath.Join(t.TempDir(), "copy")
		original.grow(1000)
		s.startServer(original.open)
		client := s.startDownload(path)
		time.Sleep(5 * time.Minute)
		original.grow(1000)
		original.end()
		s.wantEnd(client, nil)
		wantCopy(t, original, path)
		if offset := original.state().lastOffset; offset != 0 {
			t.Errorf("the client had to ask again, from offset %d", offset)
		}
	})
}

func TestServerFreesAClientThatIsCutOff(t *testing.T) {
	simulate(t, func(t *testing.T, s simulation) {
		original, path := new(growingFile), filepath.Join(t.TempDir(), "copy")
		original.grow(1000)
		s.startServer(original.open)
		client := s.startDownload(path)
		time.Sleep(5 * time.Second)
		wantReaders(t, original, 1)
		s.isolate("client", time.Minute)
		wantReaders(t, original, 0)

		original.grow(1000)
		original.end()
		s.wantEnd(client, nil)
		wantCopy(t, original, path)
	})
}

func TestServerFreesARequestThatIsNeverRead(t *testing.T) {
	simulate(t, func(t *testing.T, s simulation) {
		original := new(growingFile)
		original.grow(1000)
		s.startServer(original.open)
		client, err := casty.Connect(t.Context(), s.config("client", "server"))
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		owner, err := casty.Spawn(client, "owner", func(self *casty.Actor[struct{}]) { <-self.Done() })
		if err != nil {
			t.Fatal(err)
		}
		producer, err := askServer(t.Context(), client, Request{Name: "log", Owner: owner})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		wantReaders(t, original, 1)

		casty.Stop(client, owner)
		select {
		case <-producer.Watch(t.Context(), client):
		case <-time.After(5 * time.Second):
			t.Error("the producer is still running")
		}
		wantReaders(t, original, 0)
	})
}

func TestOwnerStopsIfThereIsNoReply(t *testing.T) {
	simtest.InBubble(t, func(t *testing.T) {
		system := casty.NewSystem(casty.Config{})
		defer system.Close()
		requests := make(chan Request, 1)
		_, err := casty.Spawn(system, "mute", casty.Discoverable(filesKey, func(self *casty.Actor[Request]) {
			for request := range self.Messages() {
				requests <- request
			}
		}))
		if err != nil {
			t.Fatal(err)
		}
		file, err := os.Create(filepath.Join(t.TempDir(), "copy"))
		if err != nil {
			t.Fatal(err)
		}
		defer file.Close()
		if err := downloadRest(t.Context(), system, "log", file); !isWorthRetrying(err) {
			t.Fatalf("got %v, want an error that is worth retrying", err)
		}
		request := <-requests
		select {
		case <-request.Owner.Watch(t.Context(), system):
		case <-time.After(time.Second):
			t.Error("the owner is still running, so the server would keep the request")
		}
	})
}

func TestDownloadOutlastsItsServer(t *testing.T) {
	simulate(t, func(t *testing.T, s simulation) {
		original, path := new(growingFile), filepath.Join(t.TempDir(), "copy")
		server := s.startServer(original.open)
		client := s.startDownload(path)
		for _, downtime := range []time.Duration{0, 5 * time.Second, 5 * time.Minute} {
			original.grow(100_000)
			time.Sleep(5 * time.Second)
			server.cancel()
			s.wantEnd(server, nil)
			time.Sleep(downtime)
			server = s.startServer(original.open)
		}
		original.end()
		s.wantEnd(client, nil)
		wantCopy(t, original, path)
	})
}

// A failedCommand is the output of a command, whose failure shows only when Close waits for it.
type failedCommand struct{ io.Reader }

func (failedCommand) Close() error { return errDiskFull }

func TestDownloadFailsIfTheReaderFailsInClose(t *testing.T) {
	for output, want := range map[io.Reader]error{
		strings.NewReader("half"):             errDiskFull,
		iotest.ErrReader(io.ErrUnexpectedEOF): io.ErrUnexpectedEOF, // Close does not hide an earlier error
	} {
		simulate(t, func(t *testing.T, s simulation) {
			server := s.startServer(func(context.Context, string, int64) (io.ReadCloser, error) {
				return failedCommand{output}, nil
			})
			s.wantFailure(s.startDownload(filepath.Join(t.TempDir(), "copy")), want)
			server.cancel()
			s.wantEnd(server, nil)
		})
	}
}

// An outage makes the server cancel a request. Its reader stops with io.EOF, but only when the client is back.
func TestDownloadResumesIfACancelledReaderJustEnds(t *testing.T) {
	const original = "one half, and the other"
	simulateOften(t, func(t *testing.T, s simulation) {
		s.startServer(func(ctx context.Context, _ string, offset int64) (io.ReadCloser, error) {
			if offset > 0 {
				return io.NopCloser(strings.NewReader(original[offset:])), nil
			}
			reader, writer := io.Pipe()
			go func() {
				defer writer.Close()
				io.WriteString(writer, original[:len(original)/2])
				<-ctx.Done()
				time.Sleep(10 * time.Second)
			}()
			return reader, nil
		})
		path := filepath.Join(t.TempDir(), "copy")
		client := s.startDownload(path)
		time.Sleep(3 * time.Second)
		s.isolate("client", 6*time.Second)
		s.wantEnd(client, nil)
		copied, err := os.ReadFile(path)
		simtest.NoError(t, err)
		simtest.WantEqual(t, string(copied), original)
	})
}

// ---- workers

func (s simulation) startQueue(streams, from, to int) (*task, chan<- Job) {
	jobs := make(chan Job, to-from)
	for id := from; id < to; id++ {
		jobs <- Job{ID: id}
	}
	main := func(ctx context.Context, cfg casty.Config) error { return serveJobs(ctx, cfg, streams, jobs) }
	return s.start("queue", main), jobs
}

func (s simulation) startWorker(host string, do func(Job) error) *task {
	return s.start(host, func(ctx context.Context, cfg casty.Config) error { return work(ctx, cfg, do) }, "queue")
}

// slowJob takes a second for each job.
func slowJob(done *tally) func(Job) error {
	return func(job Job) error {
		time.Sleep(time.Second)
		done.add(job.ID)
		return nil
	}
}

func TestWorkerWaitsForItsQueue(t *testing.T) {
	simulate(t, func(t *testing.T, s simulation) {
		done := newTally()
		s.startWorker("worker", slowJob(done))
		time.Sleep(time.Minute)
		queue, _ := s.startQueue(1, 0, 5)
		time.Sleep(time.Minute)
		s.isolate("queue", time.Minute)
		queue.cancel()
		s.wantEnd(queue, context.Canceled)
		time.Sleep(5 * time.Minute)
		queue, jobs := s.startQueue(1, 5, 10)
		close(jobs)
		s.wantEnd(queue, nil)
		wantEachOnce(t, done, 10)
	})
}

func TestOneWorkerCompletesEveryStream(t *testing.T) {
	simulate(t, func(t *testing.T, s simulation) {
		done := newTally()
		queue, jobs := s.startQueue(3, 0, 10)
		close(jobs)
		s.startWorker("worker", slowJob(done))
		s.wantEnd(queue, nil)
		wantEachOnce(t, done, 10)
	})
}

func TestSpareWorkerTakesOver(t *testing.T) {
	simulate(t, func(t *testing.T, s simulation) {
		done := newTally()
		queue, jobs := s.startQueue(1, 0, 30)
		close(jobs)
		first := s.startWorker("first", slowJob(done))
		time.Sleep(5 * time.Second)
		s.startWorker("spare", slowJob(done))
		time.Sleep(10500 * time.Millisecond)
		first.cancel()
		s.wantEnd(first, nil)
		s.wantEnd(queue, nil)
		wantEachOnce(t, done, 30)
	})
}

func TestFailedJobGoesToTheNextWorker(t *testing.T) {
	simulate(t, func(t *testing.T, s simulation) {
		queue, jobs := s.startQueue(1, 0, 3)
		close(jobs)
		// The error of a job is returned even if it looks like one of the stream.
		s.wantEnd(s.startWorker("first", func(Job) error { return casty.ErrUnreachable }), casty.ErrUnreachable)
		done := newTally()
		s.startWorker("second", slowJob(done))
		s.wantEnd(queue, nil)
		wantEachOnce(t, done, 3)
	})
}

func TestWorkerDropsTheCauseOfItsContext(t *testing.T) {
	simulate(t, func(t *testing.T, s simulation) {
		s.startQueue(1, 0, 1)
		ctx, cancel := context.WithCancelCause(t.Context())
		defer cancel(nil)
		err := work(ctx, s.config("worker", "queue"), func(Job) error {
			cancel(errDiskFull)
			return errDiskFull
		})
		if err != nil || ctx.Err() == nil {
			t.Errorf("the worker has returned %v, and its context says %v", err, ctx.Err())
		}
	})
}

func TestWorkerMissesItsQueueUntilTheDeadline(t *testing.T) {
	simulate(t, func(t *testing.T, s simulation) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := work(ctx, s.config("worker", "queue"), nil); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the worker has returned %v", err)
		}
	})
}

func TestQueueNeedsAStream(t *testing.T) {
	err := serveJobs(t.Context(), casty.Config{}, 0, nil)
	if err == nil || !strings.Contains(err.Error(), "at least one stream") {
		t.Errorf("got %v", err)
	}
}

// ---- batches

// startExporter starts an exporter of n rows, after which its source fails with end, unless that is nil.
func (s simulation) startExporter(n int, end error) *task {
	return s.start("exporter", func(ctx context.Context, cfg casty.Config) error {
		return exportRows(ctx, cfg, func(yield func(Row, error) bool) {
			for key := range n {
				if !yield(Row{Key: key}, nil) {
					return
				}
			}
			if end != nil {
				yield(Row{}, end)
			}
		})
	})
}

// startImporter starts an importer whose writes take a second each.
func (s simulation) startImporter(host string, store *tally) *task {
	return s.start(host, func(ctx context.Context, cfg casty.Config) error {
		return importRows(ctx, cfg, func(rows []Row) error {
			if len(rows) > rowWindow {
				s.t.Errorf("a batch has %d rows, which is more than the window", len(rows))
			}
			time.Sleep(time.Second)
			for _, row := range rows {
				store.add(row.Key)
			}
			return nil
		})
	}, "exporter")
}

func TestImporterWaitsForItsPredecessor(t *testing.T) {
	simulate(t, func(t *testing.T, s simulation) {
		const total = 100 * rowWindow
		store := newTally()
		exporter := s.startExporter(total, nil)
		first := s.startImporter("first", store)
		time.Sleep(5 * time.Second)
		second := s.startImporter("second", store)
		time.Sleep(time.Minute + 500*time.Millisecond) // longer than any timeout
		first.cancel()
		s.wantEnd(second, nil)
		s.wantEnd(first, nil)
		s.wantEnd(exporter, nil)
		wantEachOnce(t, store, total)
	})
}

func TestWaitingImporterEndsWithTheExporter(t *testing.T) {
	simulate(t, func(t *testing.T, s simulation) {
		exporter := s.startExporter(10*rowWindow, nil)
		first := s.startImporter("first", newTally())
		time.Sleep(2 * time.Second)
		second := s.startImporter("second", newTally())
		s.wantEnd(first, nil)
		s.wantEnd(exporter, nil)
		time.AfterFunc(time.Minute, second.cancel) // makes it return nil, if it is still waiting
		<-second.done
		if !errors.Is(second.err, casty.ErrStopped) && !errors.Is(second.err, casty.ErrUnreachable) {
			t.Errorf("the second importer has returned %v, want an error that says that the exporter has gone", second.err)
		}
	})
}

// An interruption is a normal end, but a deadline is not, wherever the importer is at that moment.
func TestImporterEndsWithItsContext(t *testing.T) {
	for while, prepare := range map[string]func(simulation){
		"connecting": func(simulation) {},
		"looking for the producer": func(s simulation) {
			s.start("exporter", func(ctx context.Context, cfg casty.Config) error { return collect(ctx, cfg, nil) })
		},
		"writing": func(s simulation) { s.startExporter(100*rowWindow, nil) },
		"waiting for its predecessor": func(s simulation) {
			s.startExporter(100*rowWindow, nil)
			s.startImporter("first", newTally())
			time.Sleep(time.Second)
		},
		"repeating its last acknowledgement": func(s simulation) {
			s.startExporter(1, nil)
			time.AfterFunc(500*time.Millisecond, func() { s.cutOff("importer") })
		},
	} {
		t.Run(while, func(t *testing.T) {
			simulate(t, func(t *testing.T, s simulation) {
				prepare(s)
				importer := s.startImporter("importer", newTally())
				time.Sleep(5500 * time.Millisecond)
				interrupted := time.Now()
				importer.cancel()
				s.wantEnd(importer, nil)
				if took := time.Since(interrupted); took > 5*time.Second {
					t.Errorf("the importer has gone on for %v", took)
				}
			})
		})
		if while == "repeating its last acknowledgement" { // the stream is complete
			continue
		}
		t.Run("a deadline while "+while, func(t *testing.T) {
			simulate(t, func(t *testing.T, s simulation) {
				prepare(s)
				ctx, cancel := context.WithTimeout(t.Context(), 5500*time.Millisecond)
				defer cancel()
				err := importRows(ctx, s.config("importer", "exporter"), func([]Row) error {
					time.Sleep(time.Second)
					return nil
				})
				if !errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("the importer has returned %v", err)
				}
			})
		})
	}
}

// A write or a job fails during an interruption. That is an error, unless the interruption is the reason.
func TestFailureDuringAnInterruption(t *testing.T) {
	for failure, want := range map[error]error{errDiskFull: errDiskFull, context.Canceled: nil} {
		simulate(t, func(t *testing.T, s simulation) {
			s.startExporter(1, nil)
			s.startQueue(1, 0, 1)
			fail := func(ctx context.Context) error {
				<-ctx.Done()
				return failure
			}
			importer := s.start("importer", func(ctx context.Context, cfg casty.Config) error {
				return importRows(ctx, cfg, func([]Row) error { return fail(ctx) })
			}, "exporter")
			worker := s.start("worker", func(ctx context.Context, cfg casty.Config) error {
				return work(ctx, cfg, func(Job) error { return fail(ctx) })
			}, "queue")
			time.Sleep(5 * time.Second)
			for _, task := range []*task{importer, worker} {
				task.cancel()
				s.wantEnd(task, want)
			}
		})
	}
}

func TestExportCompletesThoughTheLastAcknowledgementIsLost(t *testing.T) {
	simulate(t, func(t *testing.T, s simulation) {
		exporter := s.startExporter(1, nil)
		importer := s.startImporter("importer", newTally())
		time.Sleep(500 * time.Millisecond) // until the only write is under way
		s.isolate("importer", 10*time.Second)
		s.wantEnd(importer, nil)
		s.wantEnd(exporter, nil)
	})
}

func TestImporterLearnsThatTheExportHasFailed(t *testing.T) {
	simulate(t, func(t *testing.T, s simulation) {
		store := newTally()
		exporter := s.startExporter(300, io.ErrUnexpectedEOF)
		importer := s.startImporter("importer", store)
		s.wantEnd(exporter, io.ErrUnexpectedEOF)
		s.wantFailure(importer, io.ErrUnexpectedEOF)
		wantEachOnce(t, store, 300)
	})
}

func TestImporterFailsIfInterruptedRowsJustEnd(t *testing.T) {
	simulateOften(t, func(t *testing.T, s simulation) {
		exporter := s.start("exporter", func(ctx context.Context, cfg casty.Config) error {
			return exportRows(ctx, cfg, func(yield func(Row, error) bool) {
				if yield(Row{}, nil) {
					<-ctx.Done()
				}
			})
		})
		store := newTally()
		importer := s.startImporter("importer", store)
		time.Sleep(3 * time.Second)
		exporter.cancel()
		s.wantEnd(exporter, context.Canceled)
		s.wantEnd(importer, casty.ErrStopped)
		wantEachOnce(t, store, 1)
	})
}

// ---- stage

// startChain starts a sensor that calls read, a converter, and a display that takes every reading.
func (s simulation) startChain(read func(context.Context) (Celsius, error)) (sensor, converter, last *task) {
	sensor = s.start("sensor", func(ctx context.Context, cfg casty.Config) error { return measure(ctx, cfg, read) })
	converter = s.start("converter", convert, "sensor")
	last = s.start("display", func(ctx context.Context, cfg casty.Config) error {
		return display(ctx, cfg, func(Fahrenheit) error { return nil })
	}, "converter")
	return sensor, converter, last
}

func TestDisplayFailsIfInterruptedReadingsJustEnd(t *testing.T) {
	simulateOften(t, func(t *testing.T, s simulation) {
		sensor, converter, last := s.startChain(func(ctx context.Context) (Celsius, error) {
			<-ctx.Done()
			return 0, io.EOF
		})
		time.Sleep(3 * time.Second)
		sensor.cancel()
		s.wantEnd(sensor, context.Canceled)
		s.wantEnd(converter, casty.ErrStopped)
		s.wantFailure(last, converter.err)
	})
}

func TestWrappedEOFIsAFailure(t *testing.T) {
	simulate(t, func(t *testing.T, s simulation) {
		hungUp := fmt.Errorf("get a reading: %w", io.EOF)
		sensor, converter, last := s.startChain(func(context.Context) (Celsius, error) { return 0, hungUp })
		s.wantFailure(last, hungUp)
		s.wantFailure(converter, hungUp)
		s.wantEnd(sensor, hungUp)
	})
}

func TestCancellationOutlastsABrokenConnection(t *testing.T) {
	simulate(t, func(t *testing.T, s simulation) {
		_, converter, last := s.startChain(func(ctx context.Context) (Celsius, error) {
			<-ctx.Done()
			return 0, ctx.Err()
		})
		time.Sleep(5 * time.Second)
		time.AfterFunc(time.Second, last.cancel)
		s.isolate("display", 10*time.Second)
		s.wantEnd(last, context.Canceled)
		s.wantEnd(converter, casty.ErrCancelled)
	})
}

func TestBackPressureAndCancellationPassThroughTheStage(t *testing.T) {
	simulate(t, func(t *testing.T, s simulation) {
		var readings atomic.Int64
		sensor := s.start("sensor", func(ctx context.Context, cfg casty.Config) error {
			return measure(ctx, cfg, func(context.Context) (Celsius, error) {
				time.Sleep(10 * time.Millisecond) // 6,000 a minute
				return Celsius(readings.Add(1)), nil
			})
		})
		converter := s.start("converter", convert, "sensor")
		broken := errors.New("the display is broken")
		last := s.start("display", func(ctx context.Context, cfg casty.Config) error {
			return display(ctx, cfg, func(Fahrenheit) error {
				time.Sleep(time.Minute)
				return broken
			})
		}, "converter")
		s.wantEnd(last, broken)
		s.wantEnd(converter, casty.ErrCancelled)
		s.wantEnd(sensor, casty.ErrCancelled)
		if got := readings.Load(); got > 1000 { // two windows of 256 and two buffers hold about 550
			t.Errorf("the sensor has made %d readings while the display was stuck", got)
		}
	})
}

func TestOnlyTheSensorSurvivesAKilledStage(t *testing.T) {
	simulate(t, func(t *testing.T, s simulation) {
		var readings Celsius
		sensor := s.start("sensor", func(ctx context.Context, cfg casty.Config) error {
			return measure(ctx, cfg, func(context.Context) (Celsius, error) {
				time.Sleep(time.Second)
				if readings++; readings > 100 {
					return 0, io.EOF
				}
				return readings, nil
			})
		})
		runDisplay := func(ctx context.Context, cfg casty.Config) error {
			return display(ctx, cfg, func(Fahrenheit) error { return nil })
		}
		s.start("converter", convert, "sensor")
		last := s.start("display", runDisplay, "converter")
		time.Sleep(5 * time.Second)

		s.cutOff("converter") // which is all that the others see of a kill
		killed := time.Now()
		s.start("successor", convert, "sensor")
		s.wantEnd(last, casty.ErrUnreachable)
		if took := time.Since(killed); took < 29*time.Second || took > 35*time.Second {
			t.Errorf("the display has failed after %v, want about 30 s", took)
		}
		s.wantEnd(s.start("display2", runDisplay, "successor"), nil)
		s.wantEnd(sensor, nil)
	})
}

// Listings also ends when its system is closed, and the context has no cause then.
func TestSearchInAClosedSystemFails(t *testing.T) {
	system := casty.NewSystem(casty.Config{})
	system.Close()
	_, stage := find(t.Context(), system, celsiusKey)
	_, request := askServer(t.Context(), system, Request{})
	_, batches := findExporter(t.Context(), system)
	for example, err := range map[string]error{"stage": stage, "request": request, "batches": batches} {
		if !errors.Is(err, casty.ErrClosed) {
			t.Errorf("%s: got %v, want ErrClosed", example, err)
		}
	}
}
