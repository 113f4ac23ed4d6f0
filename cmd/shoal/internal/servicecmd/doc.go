// Package servicecmd implements 'shoal svc'. Package serviceflags has the settings of a service.
package servicecmd
