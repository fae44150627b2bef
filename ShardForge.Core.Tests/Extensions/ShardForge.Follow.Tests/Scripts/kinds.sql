-- One table for each thing that users of logical replication have tripped over.
create extension citext;
create schema "Odd Schema";
create type mood as enum ('sad', 'ok', 'it''s fine');
create type pair as (a int, b text);
create domain positive as numeric check (value > 0);
create function noise(seed int) returns text language sql immutable
  begin atomic select string_agg(md5(seed || '.' || n), '' order by n) from generate_series(1, 400) n; end;

create table "Odd Schema"."All ""Types""" (
  id uuid primary key, "select" mood, moods mood[], grid int[], p pair, amount positive, fixed char(5), short varchar(9), bits bit(3),
  f4 real, f8 float8, day date, at timestamptz, plain timestamp(3), span interval, bytes bytea, j json, jb jsonb, ip inet, r int4range,
  flag bool, words tsvector, spot point, price money, texts text[]);
insert into "Odd Schema"."All ""Types""" values
  ('00000000-0000-0000-0000-000000000001', 'it''s fine', '{sad,NULL}', '[0:1][1:2]={{1,2},{3,4}}', '(1,"a ""b""")', 1.500, 'ab', 'é😀', '101',
   1.1, 0.1::float8 + 0.2, '0044-03-15 BC', 'infinity', '2026-01-02 03:04:05.678', '-1 year 2 days -00:00:01.5', '\x00ff', '{"a" :  1}',
   '{"b": [1.0]}', '10.0.0.1', '[1,5)', true, 'a:1 b:2', '(1,2)', 12.34, array[e'tab\t\\N\r\n', '', null, 'NULL']);
insert into "Odd Schema"."All ""Types""" (id) values ('00000000-0000-0000-0000-000000000002');

create table documents (id int primary key, n int, body text, other text);
create table full_documents (id int primary key, n int, body text);
alter table full_documents replica identity full;
create table seats (id int primary key, seat text unique, body text);
insert into documents select n, 0, noise(n), noise(-n) from generate_series(1, 6) n;
insert into full_documents select id, n, body from documents;
insert into seats select id, 's' || id, body from documents;

create table keyless (a int, j json, amount numeric, body text);
alter table keyless replica identity full;
insert into keyless values (1, '{}', 1.0, null), (1, '{}', 1.0, null), (1, '{}', 1.0, null), (1, '{}', 1.00, null), (2, null, null, noise(1)),
  (null, null, null, null), (null, null, null, '');

create table by_index (code citext not null, part int not null, v int);
create unique index by_index_key on by_index (part, code);
alter table by_index replica identity using index by_index_key;
insert into by_index values ('Ab', 1, 1), ('cd', 1, 2);

create table computed (id int generated always as identity primary key, n int, twice int generated always as (n * 2) stored);
create table computed_full (code text primary key, number int generated always as identity, twice int generated always as (number * 2) stored);
alter table computed_full replica identity full;
insert into computed (n) values (1), (2);
insert into computed_full (code) values ('a'), ('b');

create table parents (id serial primary key, boss int references parents);
create table children (id int primary key, parent int not null references parents on delete cascade, n int);
insert into parents (boss) values (2), (1), (null);
insert into children values (1, 1, -1), (2, 3, 5);
alter table children add constraint new_ones_are_positive check (n > 0) not valid;

create table events (day date, id bigserial, what text, primary key (day, id)) partition by range (day);
create table events_old partition of events for values from (minvalue) to ('2026-01-01');
create table events_new partition of events default;
insert into events (day, what) values ('2025-01-01', 'old'), ('2026-06-01', 'new');

create table animals (id int primary key, name text);
create table dogs (breed text) inherits (animals);
alter table dogs replica identity full;
insert into animals values (1, 'cat');
insert into dogs values (1, 'Rex', 'pug');

create table ranks (id int primary key, place int unique deferrable);
insert into ranks values (1, 1), (2, 2);

create table accounts (id int primary key, balance int);
create table history (id serial primary key, account int, balance int);
create function log_balance() returns trigger language plpgsql as $$
begin insert into history (account, balance) values (new.id, new.balance); return null; end $$;
create trigger logged after insert or update on accounts for each row execute function log_balance();
create rule noted as on update to animals do also (insert into history (account) values (-1); insert into history (account) values (-2));
insert into accounts values (1, 10);
create materialized view total as select sum(balance) from accounts;
create sequence tickets increment -5 maxvalue 1000;
create sequence unused start 7;
