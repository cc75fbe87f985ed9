-- A reading holds from transaction `since` until transaction `until` replaces it.
create table reading as
  select id meter, value, tx since, lead(tx) over (partition by id order by tx) until from loaded order by tx;
alter table reading add primary key (meter, since);
create index on reading (since);
create index on reading (until);
