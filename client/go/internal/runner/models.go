package main

import (
	"errors"

	"annals.example/annals"
)

// A model is a type of the operation fill.
type model interface{ shown() []any }

type ident string

type user struct {
	Name      string
	Follows   []user
	Followers []user `annals:"user/_follows"`
	Plan      *ident
}

type fan struct {
	Name    string
	Follows []fan
}

type order struct {
	ID     *int64
	Status *ident
	User   *int64
}

type ids struct {
	DBID int64
	ID   *int64
}

func (u user) shown() []any {
	name := func(u user) string { return u.Name }
	return []any{u.Name, each(u.Follows, name), each(u.Followers, name), u.Plan}
}

func (f fan) shown() []any {
	return []any{f.Name, each(f.Follows, func(f fan) string { return f.Name })}
}
func (o order) shown() []any { return []any{long(o.ID), o.Status, long(o.User)} }
func (i ids) shown() []any   { return []any{long(&i.DBID), long(i.ID)} }

func long(n *int64) any {
	if n == nil {
		return nil
	}
	return tagged(*n)
}

var models = map[string]func(*annals.Database, request) (any, error){
	"user": fill[user], "fan": fill[fan], "order": fill[order], "ids": fill[ids],
}

func fill[M model](db *annals.Database, q request) (_ any, err error) {
	var found *M
	if q.Query != "" {
		found, err = annals.One[*M](db.Query(ctx, q.Query))
	} else {
		err = db.Pull(ctx, q.Pattern, native(q.Entity), &found)
	}
	if errors.Is(err, annals.InvalidArgument) {
		return "mismatch", nil
	} else if err != nil || found == nil {
		return nil, err
	}
	return (*found).shown(), nil
}
