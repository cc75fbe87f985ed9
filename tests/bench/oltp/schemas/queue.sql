create table job (id bigint generated always as identity primary key, payload text, due timestamptz, lease text unique);
create index on job (due);
