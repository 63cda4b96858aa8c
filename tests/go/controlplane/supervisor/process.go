package supervisor

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

// process is a child process with its log file.
type process struct {
	name string
	log  string
	cmd  *exec.Cmd
	done chan struct{} // closed after the child was reaped
	err  error         // result of the process; valid after done is closed
}

// startProcess must be called from the main thread (see Main). When the child ends, it is sent to exited.
func startProcess(dir, program string, args, environment []string, exited chan<- *process) (*process, error) {
	name := filepath.Base(program)
	p := &process{name: name, log: filepath.Join(dir, name+".log"), done: make(chan struct{})}
	log, err := os.OpenFile(p.log, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	defer log.Close()

	p.cmd = exec.Command(program, args...)
	p.cmd.Dir = dir
	p.cmd.Env = environment
	p.cmd.Stdout, p.cmd.Stderr = log, log
	p.cmd.SysProcAttr = &syscall.SysProcAttr{
		Setpgid:   true,            // Ctrl-C is sent only to the supervisor, which stops the children in order
		Pdeathsig: syscall.SIGKILL, // the children end with a killed supervisor
	}
	if err := p.cmd.Start(); err != nil {
		return nil, fmt.Errorf("start %s: %w", program, err)
	}
	go func() {
		p.err = p.cmd.Wait()
		close(p.done)
		exited <- p
	}()
	return p, nil
}

// stop sends SIGTERM to the child, and SIGKILL after the timeout.
func (p *process) stop(timeout time.Duration) error {
	_ = p.cmd.Process.Signal(syscall.SIGTERM) // fails only if the child has ended
	select {
	case <-p.done:
		return nil
	case <-time.After(timeout):
		_ = p.cmd.Process.Kill()
		<-p.done
		return fmt.Errorf("%s did not end within %s of SIGTERM and was killed; its log: %s", p.name, timeout, p.log)
	}
}

// failure returns an error with the result of the child, and the start and the end of its log. A program that rejects a flag names it
// first, and then prints its whole help.
func (p *process) failure() error {
	const head, tail = 3, 10
	<-p.done
	text, _ := os.ReadFile(p.log)
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	if len(lines) > head+tail {
		lines = slices.Concat(lines[:head], []string{"[…]"}, lines[len(lines)-tail:])
	}
	return fmt.Errorf("%s ended unexpectedly (%v); %s wrote:\n%s", p.name, p.err, p.cmd.Path, strings.Join(lines, "\n"))
}
