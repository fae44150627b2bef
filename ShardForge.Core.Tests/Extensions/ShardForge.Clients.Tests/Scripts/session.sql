create table t (id int primary key, v text);
create table if not exists t (id int);
drop table if exists missing;
do $$ begin raise notice 'one %', 1; raise warning 'two'; raise debug 'unseen'; end $$;
commit;
set local timezone = 'Asia/Tokyo';
rollback and chain;
set client_min_messages = error;
rollback;
reset all;
-- Settings go back with transactions and savepoints.
begin;
begin;
set statement_timeout = 120000;
savepoint s;
set statement_timeout = '90s';
rollback to s;
show statement_timeout;
discard all;
rollback;
show statement_timeout;
set application_name = 'lost' \; select 1 / 0;
show application_name;
set search_path = "My Schema", public;
show search_path;
set search_path = '';
select * from t;
create table u (id int);
reset search_path;
-- Modes of transactions.
begin isolation level repeatable read, read only;
commit and chain;
select current_setting('transaction_isolation'), current_setting('transaction_read_only');
commit;
insert into t values (1, 'a');
set default_transaction_isolation = 'serializable';
set default_transaction_read_only = true;
show transaction_isolation;
\set VERBOSITY sqlstate
insert into t values (2, 'b');
\set VERBOSITY default
discard all;
-- LISTEN counts from its commit.
listen a;
begin;
listen b;
select pg_listening_channels();
rollback;
listen "C" \; unlisten a;
select * from pg_listening_channels();
select pg_notify('', 'x');
select pg_notify('a', repeat('x', 8000));
-- What psql itself does with savepoints and cursors.
\set ON_ERROR_ROLLBACK on
begin;
insert into t values (1, 'again');
insert into t values (3, 'c') returning *;
commit;
\set FETCH_COUNT 1
select * from t order by id;
\unset FETCH_COUNT
prepare p (int) as select v from t where id = $1;
select name, parameter_types, from_sql from pg_prepared_statements;
execute p (3);
select state, usename, datname, application_name, query from pg_stat_activity where pid = pg_backend_pid();
select pg_cancel_backend(1);
select pg_cancel_backend(pg_backend_pid());
-- xmin changes with the row, and is no part of *.
create index on t (v);
update t set v = 'd' where id = 3 returning xmin as version \gset
select *, xmin = :'version' from t where v >= 'a' order by v;
select a.id, b.xmin is null, b from t a left join t b on a.xmin = b.xmin and b.id > 1 order by 1;
insert into t values (3, 'e') on conflict (id) do update set v = 'e' where t.xmin = :'version' returning xmin = :'version';
delete from t where xmin = :'version';
select count(distinct xmin::text) from t;
select oidvectortypes('23 25');
selec 1;
select missing from t;
drop database shardforge;
create database shardforge;
drop database if exists missing;
