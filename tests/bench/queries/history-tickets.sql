-- The versions of whole rows, and an audit table with one row for each value that was added or removed.
create table ticket as
  select * from (select id, 'Ticket ' || id title, status, assignee, tx since,
                        lead(tx) over (partition by id order by tx) until from loaded) v
  where status is not null order by since;
alter table ticket add primary key (id, since);
create index on ticket (since);
create index on ticket (until);
create index on ticket (assignee, id);

create table change as
  with field as (
    select tx, id, name, value, lag(value) over (partition by id, name order by tx) old
    from (select tx, id, status, assignee from loaded) l,
      lateral (values ('id', id::text), ('title', 'Ticket ' || id), ('org', 'org'), ('status', status), ('assignee', assignee)) f (name, text),
      lateral (select case when status is not null then text end) v (value))
  select tx, id ticket, name, event.value, added
  from field, lateral (values (old, false), (field.value, true)) event (value, added)
  where field.value is distinct from old and event.value is not null order by tx;
create index on change (tx);
create index on change (ticket, tx);
create index on change (name, value, tx);
create index on change (tx) include (ticket) where name = 'id' and not added;
