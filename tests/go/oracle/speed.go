package main

import (
	"syscall"
	"time"
)

// perSecond repeats a task for this time. It returns how often the task was completed per second of CPU time.
func perSecond(duration time.Duration, task func() error) (float64, error) {
	begin, used := time.Now(), cpuTime()
	count := 0

	for ; time.Since(begin) < duration; count++ {
		if err := task(); err != nil {
			return 0, err
		}
	}

	return float64(count) / (cpuTime() - used).Seconds(), nil
}

// cpuTime returns the CPU time of this process so far.
func cpuTime() time.Duration {
	var usage syscall.Rusage

	// This fails only for invalid arguments.
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage)

	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
