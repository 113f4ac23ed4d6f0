package state

// jobPast is what the managers remember of a job, or of a service whose program runs once, beyond its tasks.
type jobPast struct {
	// Waived is the number of the last task that was made before a user forced a run. No run waits for these tasks.
	Waived uint64 `json:"waived,omitempty" level:"30"`
	// Completed has the checksums of the last programs that have run to their end, the newest first.
	Completed []string `json:"completed,omitempty" level:"30"`
}
