// Package view describes services, tasks, nodes and networks: their JSON forms, their cells in tables, and --pretty.
package view
