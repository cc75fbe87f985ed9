package main

import (
	"errors"

	"annals.example/annals"
)

var errAbort = errors.New("roll back")

func (r *runner) runTransaction(q request) (any, error) {
	runs := 0
	_, err := r.client.Database(q.DB).RunTransaction(ctx, func(tx *annals.Tx) error {
		runs++
		for _, step := range q.Steps {
			if err := r.executeStep(tx, step, runs == 1); err != nil {
				return err
			}
		}
		if q.Abort {
			return errAbort
		}
		return nil
	})
	if err == errAbort {
		err = nil
	}
	return object{"runs": runs}, err
}

func (r *runner) executeStep(tx *annals.Tx, step request, isFirstRun bool) (err error) {
	switch {
	case step.Via == "" && step.Op == "transact":
		err = tx.Transact(forms(step.Data)...)
	case step.Via == "":
		_, err = r.executeOn(tx.Database(), step)
	case step.Via == "outer":
		_, err = r.execute(step)
	case isFirstRun:
		done := make(chan struct{})
		go func() {
			defer close(done)
			_, err = r.execute(step)
		}()
		<-done
	}
	return err
}
