-- The roles of everything.sql. The reference server keeps them from one test to the next.
drop role if exists dump_owner, dump_reader;
create role dump_owner;
create role dump_reader;
