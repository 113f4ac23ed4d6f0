// Package records is the observer of data, for the generated days and for chaos. Programs of package app append
// numbered records to a file on some kind of mount, read it back, and report both. The observer judges these reports
// and the disks. It asks no manager, and reads no warning. A refused command and a program that waits break no promise.
//
// It has four findings. A user's word excuses them for the rest of the day:
//
//   - record-missing: a program reads a file that lacks an acknowledged record. The user may have set
//     --on-missing-volume empty, removed or imported the volume, or removed its node. A failover excuses only the
//     records that are newer than its standby.
//   - record-gone: no disk has a record. The same words excuse it. Only days of data and chaos search the disks.
//   - written-at-once: a file has a task's records both before and after another's. The user may have given the files
//     to several replicas or to a job, or set start-first or --single-writer=false.
//   - job-unasked: a job starts after it has finished, or before its time. The user may have created it, changed it, or
//     called "svc run". A rollback and a new version of a secret ask for nothing.
//
// Data without a name goes with its service. Outside of Compose, its replica may also start empty on another node if a
// fault has hit its own, but the old disk must keep the records. A job may run again if a fault may have hidden its
// end.
package records
