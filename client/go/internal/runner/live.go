package main

import (
	"errors"
	"iter"
	"sync"
	"time"

	"annals.example/annals"
)

// live is the state of the operations on live sessions.
type live struct {
	session       *annals.Session
	subscriptions map[string]*annals.Subscription
	scopes        map[string]bool
	logs          map[string]func() (annals.Transaction, error, bool)
}

func newLive() live {
	return live{
		subscriptions: map[string]*annals.Subscription{},
		scopes:        map[string]bool{},
		logs:          map[string]func() (annals.Transaction, error, bool){},
	}
}

func (l *live) execute(db *annals.Database, q request) (any, error) {
	switch q.Op {
	case "live":
		if l.session != nil {
			l.session.Close()
		}
		l.session = db.Live(ctx, annals.MinInterval(time.Duration(q.MinIntervalMS)*time.Millisecond))
	case "subscribe":
		l.subscriptions[q.Name], l.scopes[q.Name] = l.subscribe(q), q.Kind == "scope"
	case "unsubscribe":
		l.subscriptions[q.Name].Close()
	case "submit":
		return l.submit(q.Transactions), nil
	case "follow":
		log := db.Follow(ctx, q.AfterT)
		if q.Position != "" {
			log = db.FollowFrom(ctx, q.Position)
		}
		l.logs[q.Name], _ = iter.Pull2(log)
	case "next":
		if next := l.logs[q.Name]; next != nil {
			transaction, err, _ := next()
			datoms := each(transaction.Datoms, func(d annals.Datom) any { return tagged([]any{d.E, d.A, d.V, d.Tx, d.Added}) })
			return object{"t": transaction.T, "position": transaction.Position, "datoms": datoms}, err
		}
		return l.next(q.Name)
	}
	return nil, nil
}

func (l *live) subscribe(q request) *annals.Subscription {
	switch q.Kind {
	case "pull":
		return l.session.SubscribePull(q.Pattern, each(q.Entities, native)...)
	case "scope":
		return l.session.SubscribeScope(q.Query, q.Pattern, each(q.Args, native)...)
	}
	return l.session.Subscribe(q.Query, each(q.Args, native)...)
}

func (l *live) submit(transactions []any) []any {
	outcomes := make([]any, len(transactions))
	var running sync.WaitGroup
	for i, data := range transactions {
		running.Go(func() {
			if report, err := l.session.Transact(ctx, forms(data)...); err != nil {
				outcomes[i] = codeOf(err)
			} else {
				outcomes[i] = report.T
			}
		})
	}
	running.Wait()
	return outcomes
}

func (l *live) next(name string) (any, error) {
	snapshot, err := l.subscriptions[name].Next(ctx)
	if err != nil {
		return nil, err
	}
	if snapshot.Err != nil {
		return object{"t": snapshot.T, "error": codeOf(snapshot.Err)}, nil
	}
	result := object{"t": snapshot.T}
	for field, found := range map[string]*annals.Rows{"rows": snapshot.Rows(), "added": snapshot.Added(), "removed": snapshot.Removed()} {
		if result[field], err = rows(found); err != nil {
			return nil, err
		}
	}
	if l.scopes[name] {
		id := func(id int64) any { return tagged(id) }
		result["entered"], result["left"] = each(snapshot.Entered, id), each(snapshot.Left, id)
	}
	return result, nil
}

func codeOf(err error) annals.Code {
	var e *annals.Error
	errors.As(err, &e)
	return e.Code
}
