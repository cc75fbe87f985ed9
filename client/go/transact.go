package annals

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"

	"annals.example/annals/internal/pb"
)

const transactMethod = "/annals.v1.TransactService/Transact"

// A Report describes a transaction.
type Report struct {
	T       int64            // its number
	Tx      int64            // its entity id
	Instant time.Time        // its :db/txInstant
	TempIDs map[string]int64 // the entity id of each tempid
	Datoms  []Datom          // empty if the response would exceed 64 MiB; see [Database.Log]

	committed basis // empty for a speculation or a preview
}

// A speculation is a list of uncommitted transactions on top of a fixed basis.
type speculation struct {
	basis
	transactions  []*pb.TransactionData
	instantMillis int64
}

// WithoutDatoms returns the same view, except that the reports of Transact, RunTransaction and Pipeline have no Datoms.
// That saves the servers and the client the work of encoding and decoding them.
func (db *Database) WithoutDatoms() *Database {
	view := *db
	view.omitDatoms = true
	return &view
}

// Transact commits the forms as one transaction. A form is an [Entity], a tagged struct, or an operation such as
// [Add]. A single argument may also be a slice of forms, or [EDN] text.
//
// If the code of the error is [UnknownOutcome], the transaction may have been committed. To find out, pass the same
// forms and the id in Details["tx-id"] to [Database.TransactWithID].
func (db *Database) Transact(ctx context.Context, forms ...any) (*Report, error) {
	id, err := uuid.NewV7()
	if err != nil {
		return nil, err
	}
	return db.TransactWithID(ctx, id, forms...)
}

// TransactWithID is like [Database.Transact] with an id chosen by the caller. Repeating a committed transaction under
// its id changes nothing and returns the original report.
func (db *Database) TransactWithID(ctx context.Context, id uuid.UUID, forms ...any) (*Report, error) {
	data, err := db.writable(forms)
	if err != nil {
		return nil, err
	}
	return enclosingScopes(ctx).committing(func() (*Report, error) {
		return db.commit(ctx, id, data)
	})
}

// Declare installs the attributes and enumerated values whose current or former names do not exist yet. Unlike a
// transaction of the same maps, it never undoes a schema change, so it is safe at startup. It fails with
// [InvalidAlterAttribute] if an attribute differs.
func (db *Database) Declare(ctx context.Context, definitions ...Entity) error {
	// A composite needs its members to exist, so composites come second.
	var plain, composites []any
	for _, definition := range definitions {
		form := []any{Keyword("db/declare"), definition}
		if definition["db/tupleAttrs"] != nil {
			composites = append(composites, form)
		} else {
			plain = append(plain, form)
		}
	}
	for _, forms := range [][]any{plain, composites} {
		if len(forms) == 0 {
			continue
		}
		if _, err := db.Transact(ctx, forms...); err != nil {
			return err
		}
	}
	return nil
}

func (db *Database) commit(ctx context.Context, id uuid.UUID, data *pb.TransactionData) (*Report, error) {
	request := &pb.TransactRequest{Database: db.name, TxId: id[:], Data: data, OmitDatoms: db.omitDatoms, AnswerBytes: maxMessageBytes}
	call := db.call(ctx, transactMethod, transactionTexts(data))
	call.short, call.onDoubt = request, func() { request.Resent = true }
	if db.client.unknownIDs.contains(id) {
		call.markUnanswered()
	}
	var response pb.TransactResponse
	covered := db.client.seen.count.Load()
	if err := call.unary(request, &response); err != nil {
		return nil, db.client.unknownIDs.outcome(err, id, call.inDoubt)
	}
	if response.Replayed {
		covered = 0 // the commit may precede this call
	}
	return db.committed(response.Report, covered)
}

// Speculate returns the database as it would be after a transaction, and the report. Nothing is written. The
// returned view does not include later commits, and can be speculated on again.
func (db *Database) Speculate(ctx context.Context, forms ...any) (*Database, *Report, error) {
	if err := db.checkOutsideTx("speculate on"); err != nil {
		return nil, nil, err
	}
	data, err := encodeTransaction(forms)
	if err != nil {
		return nil, nil, err
	}
	value, now := db.value(), time.Now().UnixMilli()
	value.Speculated = append(slices.Clip(value.Speculated), data)
	if value.WithInstantMs == nil {
		value.WithInstantMs = &now
	}
	var response pb.SpeculateResponse
	call := db.call(ctx, "/annals.v1.QueryService/Speculate", speculationTexts(value.Speculated))
	if err := call.unary(&pb.SpeculateRequest{Database: value, AnswerBytes: maxMessageBytes}, &response); err != nil {
		return nil, nil, err
	}
	if d := new(decoder); !d.require(len(response.Reports) == len(value.Speculated)) {
		return nil, nil, d.err
	}
	db.observe(basisOf(&response))
	after := *db
	after.speculation = &speculation{basisOf(&response), value.Speculated, *value.WithInstantMs}
	report, err := decodeReport(response.Reports[len(response.Reports)-1])
	if err != nil {
		return nil, nil, err
	}
	return &after, report, nil
}

// writable encodes a transaction for this database, which must not be a view.
func (db *Database) writable(forms []any) (*pb.TransactionData, error) {
	if err := db.checkWritable(); err != nil {
		return nil, err
	}
	return encodeTransaction(forms)
}

func (db *Database) checkWritable() error {
	if err := db.checkOutsideTx("commit to"); err != nil {
		return err
	}
	if db.asOf != nil || db.since != nil || db.history || db.speculation != nil {
		return newError(KindIncorrect, InvalidView, "cannot commit to a past or speculative view").
			withHint("use the value that Client.Database returns")
	}
	return nil
}

func (db *Database) committed(wire *pb.TransactionReport, covered uint64) (*Report, error) {
	at := basis{wire.GetIncarnation(), wire.GetT(), wire.GetMark()}
	db.observeCovering(at, covered)
	report, err := decodeReport(wire)
	if err == nil {
		report.committed = at
	}
	return report, err
}

func decodeReport(wire *pb.TransactionReport) (*Report, error) {
	var d decoder
	if !d.require(wire != nil) {
		return nil, d.err
	}
	report := &Report{T: int64(wire.T), Tx: int64(wire.Tx), Instant: instant(wire.InstantMs), TempIDs: map[string]int64{}}
	for _, tempid := range wire.Tempids {
		report.TempIDs[tempid.Name] = int64(tempid.Entity)
	}
	if wire.Datoms.GetRowCount() == 0 {
		return report, nil
	}
	columns := d.chunk(wire.Datoms, 5)
	report.Datoms = make([]Datom, wire.Datoms.RowCount)
	for row := 0; row < len(report.Datoms) && d.err == nil; row++ {
		datom := &report.Datoms[row]
		for i, field := range [...]any{&datom.E, &datom.A, &datom.V, &datom.Tx, &datom.Added} {
			d.require(columns[i].store(row, field) == nil)
		}
	}
	return report, d.err
}

func transactionTexts(data *pb.TransactionData) texts {
	if text := data.GetEdn(); text != "" {
		return texts{{"tx_data", text}, {"data.edn", text}}
	}
	return nil
}

func speculationTexts(transactions []*pb.TransactionData) texts {
	last := len(transactions) - 1
	return texts{{fmt.Sprintf("database.speculated[%d]", last), transactions[last].GetEdn()}}
}
