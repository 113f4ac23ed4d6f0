package volume

import (
	"context"
	"errors"
	"fmt"
	"strings"
)

// lock is held by who fills, mounts, unmounts or removes a volume.
type lock struct {
	turn  chan struct{} // holds a token while somebody has it
	wants int           // who has it or waits for it
	holds int           // containers that are being made with the volume
	uses  int           // counts the calls of Use
}

func (s *Store) lock(ctx context.Context, name string) (*lock, error) {
	s.mu.Lock()
	if s.locks == nil {
		s.locks = map[string]*lock{}
	}
	l := s.locks[name]
	if l == nil {
		l = &lock{turn: make(chan struct{}, 1)}
		s.locks[name] = l
	}
	l.wants++
	s.mu.Unlock()
	select {
	case l.turn <- struct{}{}:
		return l, nil
	case <-ctx.Done():
		s.forget(name, l)
		return nil, fmt.Errorf("wait for volume %s, which another task fills or removes: %w", name, ctx.Err())
	}
}

func (s *Store) unlock(name string, l *lock) {
	<-l.turn
	s.forget(name, l)
}

func (s *Store) forget(name string, l *lock) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l.wants--; l.wants == 0 && l.holds == 0 {
		delete(s.locks, name)
	}
}

// hold keeps the volume from being removed until the function that it returns is called.
func (s *Store) hold(name string, l *lock) (release func()) {
	s.mu.Lock()
	l.holds++
	s.mu.Unlock()
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if l.holds--; l.wants == 0 && l.holds == 0 {
			delete(s.locks, name)
		}
	}
}

// unused returns ErrInUse if containers have the volume, or are being made with it. The
// caller has its lock.
func (s *Store) unused(ctx context.Context, name string, l *lock, users func(context.Context) ([]string, error)) error {
	s.mu.Lock()
	holds := l.holds
	s.mu.Unlock()
	if holds > 0 {
		return fmt.Errorf("volume %s %w by a task that is starting: remove that task first", name, ErrInUse)
	}
	if users == nil {
		return nil
	}
	by, err := users(ctx)
	if err != nil {
		return err
	}
	if len(by) > 0 {
		return fmt.Errorf("volume %s %w by task %s: remove that task first", name, ErrInUse, strings.Join(by, ", "))
	}
	return nil
}

// Use readies a volume for a container. It makes it if there is none of its name, mounts it
// if it has options, and has fill copy into it what it is to begin with if it is empty; nil:
// nothing. It returns when the volume is complete, whoever fills it. The volume can't be
// removed until release is called.
func (s *Store) Use(ctx context.Context, want Volume, fill Filler) (v Volume, release func(), err error) {
	l, err := s.lockUnfenced(ctx, want.Name)
	if err != nil {
		return Volume{}, nil, err
	}
	defer s.unlock(want.Name, l)
	if err := s.admit(ctx, want.Name); err != nil {
		return Volume{}, nil, err
	}
	v, made, err := s.create(ctx, want)
	if err != nil {
		return Volume{}, nil, err
	}
	if err = s.mount(ctx, v); err == nil {
		if err = s.fill(ctx, v, fill); err != nil {
			err = fmt.Errorf("fill volume %s from the image: %w", v.Name, err)
		}
	}
	if err != nil {
		if made && v.Plugin == "" { // a plugin's volume may be older than its record
			err = errors.Join(err, s.remove(v.Name))
		}
		return Volume{}, nil, err
	}
	s.mu.Lock()
	l.uses++
	s.mu.Unlock()
	return v, s.hold(v.Name, l), nil
}

// Open readies a volume that is there for who reads or writes its files. It can't be removed
// until release is called. Call Idle after that.
func (s *Store) Open(ctx context.Context, name string) (v Volume, release func(), err error) {
	l, err := s.lock(ctx, name)
	if err != nil {
		return Volume{}, nil, err
	}
	defer s.unlock(name, l)
	if err := errors.Join(s.notLost(name), s.adopt(ctx, name)); err != nil {
		return Volume{}, nil, err
	}
	if v, err = s.Get(name); err != nil {
		return Volume{}, nil, err
	}
	if err := s.own(v); err != nil {
		return Volume{}, nil, err
	}
	if err := s.mount(ctx, v); err != nil {
		return Volume{}, nil, err
	}
	// A copy that was interrupted is none of its data yet, or all of it.
	if err := s.fill(ctx, v, nil); err != nil {
		return Volume{}, nil, err
	}
	return v, s.hold(name, l), nil
}

// Idle unmounts a volume with options if users names no container that has it.
func (s *Store) Idle(ctx context.Context, name string, users func(context.Context) ([]string, error)) error {
	v, err := s.Get(name)
	if err != nil || !v.Elsewhere() {
		return nil
	}
	l, err := s.lock(ctx, name)
	if err != nil {
		return err
	}
	defer s.unlock(name, l)
	if mounted, err := isMounted(s.data(name)); v.Plugin == "" && (err != nil || !mounted) {
		return err
	}
	if err := s.unused(ctx, name, l, users); err != nil {
		return nil // the last container that has it unmounts it
	}
	if v.Plugin != "" {
		return s.unmountPlugin(ctx, v)
	}
	return unmount(s.data(name))
}
