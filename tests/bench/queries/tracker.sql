-- The issue tracker in SQL. DuckDB gets the tables with their primary keys; PostgreSQL also gets the indexes.
create table projects(number bigint primary key, name text not null);
create table users(number bigint primary key, name text not null, email text not null unique);
create table labels(number bigint primary key, name text not null);
create table issues(number bigint primary key, project bigint not null, title text not null, status text not null,
  priority integer not null, author bigint not null, assignee bigint, created timestamp not null,
  updated timestamp not null, votes bigint not null);
create table issue_labels(issue bigint, label bigint, primary key (issue, label));
create table issue_watchers(issue bigint, watcher bigint, primary key (issue, watcher));
create table comments(number bigint primary key, issue bigint not null, author bigint not null,
  created timestamp not null, body text not null);
create index on issues(created, number);
create index on issues(updated, number);
create index on issues(votes, number);
create index on issues(project, created, number);
create index on issues(status, created, number);
create index on issues(project, status, created, number);
create index on issues(assignee, updated);
create index on issues(assignee, status);
create index on issues(author);
create index on issue_labels(label, issue);
create index on issue_watchers(watcher, issue);
create index on comments(issue, created);
create index on comments(author);
create index on comments(created);
