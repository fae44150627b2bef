\i schema.sql
create view names as select id, name from customers;
\d
\dt sales.*
\di
\ds
\dv
\dn
\d customers
\d+ customers
\d moods
\d sales.orders
\d lower_name
\d customers_id_seq
\d tickets
\d names
\dT
\dT+
\dD
\df
\sf doubled
\dp customers
\d missing
select name, id + 1.5 from customers \gdesc
