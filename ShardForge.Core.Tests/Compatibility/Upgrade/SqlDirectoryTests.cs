using Npgsql;

namespace ShardForge.Tests.Compatibility.Upgrade;

/// <summary>A SQL database that version 0.2.0 wrote opens whole in today's build, and all its objects keep working.</summary>
[Category("Upgrade")]
[Category("Compatibility")]
public sealed class SqlDirectoryTests
{
    private const string Database = """
        create role clerk login password 'correct horse';
        create role auditors;
        grant auditors to clerk;
        create schema shop;
        create type shop.mood as enum ('sad', 'fine');
        create domain shop.positive as int check (value > 0);
        create sequence shop.ticket start 100 increment 5;
        create function shop.twice(n int) returns int immutable language sql as 'select n * 2';
        create table shop.customer (id serial primary key, name text not null unique, mood shop.mood default 'fine', obsolete int,
            tags text[], facts jsonb, since timestamptz default '2024-03-31 01:30+00');
        create table shop.purchase (id bigint generated always as identity primary key,
            customer int not null references shop.customer on delete cascade, pieces shop.positive, price numeric(8,2) check (price < 1000),
            total numeric generated always as (pieces * price) stored, ticket bigint unique default nextval('shop.ticket'),
            term interval default '1 month');
        create index by_upper_name on shop.customer (upper(name));
        create index by_customer on shop.purchase (customer, price desc) include (pieces) where price > 1;
        create index by_twice on shop.purchase (shop.twice(pieces));
        create view shop.totals as select c.name, sum(p.total) total
            from shop.customer c join shop.purchase p on p.customer = c.id group by 1;
        create view shop.content as select id, name, mood from shop.customer where mood = 'fine' with check option;
        create view shop.sizes as select array_agg(distinct pieces) as every from shop.purchase;
        create view shop.steps as select id, lag(pieces, 1, '0') over (order by id) from shop.purchase;
        create view shop.countdown as with recursive r (n) as (select 2::shop.positive union select n - 1 from r where n > 0) table r;
        create function shop.buy(who int, amount int) returns numeric volatile language sql as
            'insert into shop.purchase (customer, pieces, price) values (who, amount, 2.50) returning total';
        insert into shop.customer (name, tags, facts) select 'name ' || i, array['t' || i], jsonb_build_object('n', i)
            from generate_series(1, 200) i;
        insert into shop.customer (name) values ('Zoë');
        insert into shop.purchase (customer, pieces, price) select i % 200 + 1, i % 7 + 1, i % 50 + 0.25 from generate_series(1, 600) i;
        create materialized view shop.summary as select count(*) purchases from shop.purchase;
        grant usage on schema shop to auditors;
        grant select on shop.totals to auditors;
        grant select (id, name) on shop.customer to clerk;
        comment on table shop.customer is 'who buys'
        """;

    private const string Changes = """
        alter table shop.customer drop obsolete, add level int default 3;
        alter table shop.customer rename tags to labels;
        delete from shop.purchase where customer = 200
        """;

    private static readonly Build s_release = new("0.2.0");

    /// <summary>Both builds must give the same answers to these.</summary>
    private static readonly string[] s_questions =
    [
        "select * from shop.customer order by id",
        "select * from shop.purchase order by id",
        "select * from shop.totals order by name",
        "select * from shop.content order by id",
        "select * from shop.summary",
        "select * from shop.steps order by id",
        "select every::text, n from shop.sizes, shop.countdown order by n",
        "select id from shop.customer where upper(name) in (upper('name 7'), upper('Zoë')) order by id",
        "select price, pieces from shop.purchase where customer = 7 and price > 1 order by price desc, pieces",
        "select count(*) from shop.purchase where shop.twice(pieces) = 6",
        "select indexname from pg_indexes where schemaname = 'shop' order by 1",
        "select conname, contype from pg_constraint where connamespace = 'shop'::regnamespace order by 1",
        "select rolname, rolcanlogin, rolpassword from pg_authid where rolname in ('clerk', 'auditors') order by 1",
        "select obj_description('shop.customer'::regclass, 'pg_class')",
    ];

    /// <summary>Statements for today's build, in this order, with their rows or SQLSTATE.</summary>
    private static readonly (string Sql, string Answer)[] s_uses =
    [
        ("insert into shop.customer (name) values ('new') returning id > 201, mood, level", "t|fine|3"),
        ("select nextval('shop.ticket') > max(ticket), nextval('shop.ticket') % 5 from shop.purchase", "t|0"),
        ("select shop.buy(1, 4)", "10.00"),
        ("select count(*), min(term) from shop.purchase where id > 600", "1|1 mon"),
        ("insert into shop.customer (name) values ('name 1')", "23505"),
        ("select shop.buy(200000, 1)", "23503"),
        ("select shop.buy(1, 0)", "23514"),
        ("update shop.purchase set price = 1000 where id = 1", "23514"),
        ("update shop.content set mood = 'sad' where id = 1", "44000"),
        ("delete from shop.customer where id = 7; select count(*) from shop.purchase where customer = 7", "0"),
        ("refresh materialized view shop.summary; select * from shop.summary", "595"),
        ("alter table shop.purchase rename total to amount; select total from shop.totals where name = 'name 2'", "13.75"),
        ("create or replace view shop.sizes as select array_agg(pieces) as every from shop.purchase; select 1", "1"),
        ("drop function shop.twice", "2BP01"),
        ("drop role auditors", "2BP01"),
    ];

    [Test]
    public async Task Tables_indexes_views_sequences_roles_and_functions_are_kept([Values] bool isKilled)
    {
        (MixedCluster stored, string released) = await StoredCluster.OpenAsync(isKilled ? "sql.killed" : "sql.closed", s_release, ["n1"],
            async old =>
            {
                await old["n1"].RunAsync(Database);
                await old["n1"].RunAsync(Changes);
                string answers = await AskAsync(old["n1"]);
                await old.StopAsync("n1", isKilled);
                return answers;
            });
        await using MixedCluster cluster = stored;
        await cluster.RestartAsync("n1", Build.Present);
        int port = await cluster["n1"].FindPostgresPortAsync();
        await using NpgsqlConnection owner = await SqlCalls.ConnectAsync(port), clerk = await SqlCalls.ConnectAsync(port, "clerk");
        Assert.That(released.Split('\n'), Has.None.Empty);
        Assert.That(await AskAsync(cluster["n1"]), Is.EqualTo(released));
        Assert.That(await clerk.AnswerAsync("select count(*) from shop.totals; select name from shop.customer where id = 1"),
            Is.EqualTo("199 name 1"));
        Assert.That(await clerk.AnswerAsync("select facts from shop.customer"), Is.EqualTo("42501"));
        foreach ((string sql, string answer) in s_uses)
            Assert.That(await owner.AnswerAsync(sql), Is.EqualTo(answer), sql);
    }

    [Test]
    public async Task An_index_that_was_computed_without_its_domain_stays_writable_and_is_rebuilt()
    {
        await using MixedCluster cluster = await UpgradeAsync("domains", """
            create domain tenth as numeric(4, 1) check (value <> 0);
            create function third(anyelement) returns anyelement immutable language sql as 'select $1 / 3';
            create table t (id int primary key, m tenth, a tenth[]);
            create unique index by_third on t (third(m));
            create index by_position on t (array_position(a, '1.04'));
            insert into t select i, greatest(i, 0.1), array[i + 1] from generate_series(0, 500) i
            """);
        await using NpgsqlConnection owner = await SqlCalls.ConnectAsync(await cluster["n1"].FindPostgresPortAsync());

        // A third of 0.1 is rounded to 0, which the domain forbids. So the rebuild fails until that row is gone.
        foreach ((string sql, string answer) in ((string, string)[])
        [
            ("select id from t where array_position(a, '1.04') = 1", "0"),
            ("reindex index by_third", "23514"),
            ("insert into t values (-1, 1) on conflict (third(m)) do update set a = null returning id", "1"),
            ("delete from t where id = 0 returning id", "0"),
            ("select id from t where third(m) = 0.3", "1"),
            ("reindex table t; select count(*) from pg_index where not indisvalid", "0"),
            ("select id from t where third(m) = 0.3", "1"),
            ("insert into t values (-1, 0.9)", "23505"),
        ])
        {
            Assert.That(await owner.AnswerAsync(sql), Is.EqualTo(answer), sql);
        }
    }

    [Test]
    public async Task Definitions_with_stacked_domains_and_bracketed_subscripts_stay_usable()
    {
        await using MixedCluster cluster = await UpgradeAsync("subscripts", """
            create domain list as int[];
            create table t (id int primary key, x list check (0 < all (array[x])) check (array_ndims(array[x]) = 2),
                m int[] default array['{1,2}'::list, '{3,4}'::list] check (m[1:1][2:2] = '{{2}}'),
                g int generated always as ((array[x])[1][1]) stored);
            create unique index on t ((array[x]));
            create index on t (cardinality(array[x]));
            create view v as select id, array[x] as a, (x[2:2])[1] as part from t;
            create function pick(n int default 0) returns int language sql as 'select n';
            create view picked as select pick();
            create view spaced as select id, array [x] as a, ((x[2:2]))[1] as part from t;
            create materialized view kept as select array(select x from t where id = 1) as a;
            insert into t select i, array[i, 2] from generate_series(1, 500) i
            """);
        await using NpgsqlConnection owner = await SqlCalls.ConnectAsync(await cluster["n1"].FindPostgresPortAsync());
        foreach ((string sql, string answer) in ((string, string)[])
        [
            ("insert into t values (0, '{1,2}')", "23505"),
            ("insert into t values (0, '{0}')", "23514"),
            ("insert into t values (0, '{7}') returning m::text || g", "{{1,2},{3,4}}7"),
            ("select count(*) from t where cardinality(array[x]) = 1", "501"),
            ("alter table t rename x to y; select a::text || part::text from v where id = 1", "{{1,2}}{}"),
            ("select a::text || part::text from spaced where id = 1", "{{1,2}}{}"),
            ("create or replace function pick(n int default cardinality(array['{1,2}'::list])) returns int language sql as 'select n';"
                + "table picked", "1"),
            ("refresh materialized view kept; select a::text from kept", "{{1,2}}"),
            ("select count(*) from pg_constraint where pg_get_constraintdef(oid) like '%m[1:1][2:2]%'", "1"),
            ("select count(*) from pg_indexes where indexdef like '%ARRAY[(y)::integer[]]%'", "2"),
            ("reindex table t; select id from t where array[y] = array['{3,2}'::list]", "3"),
            ("insert into t values (-1, '{7}')", "23505"),
        ])
        {
            Assert.That(await owner.AnswerAsync(sql), Is.EqualTo(answer), sql);
        }
    }

    private static async Task<MixedCluster> UpgradeAsync(string name, string statements)
    {
        (MixedCluster cluster, _) = await StoredCluster.OpenAsync(name, s_release, ["n1"], old => old["n1"].RunAsync(statements));
        await cluster.RestartAsync("n1", Build.Present);
        return cluster;
    }

    private static async Task<string> AskAsync(DriverProcess node)
    {
        List<string> answers = [];
        foreach (string question in s_questions)
            answers.Add(await node.RunAsync(question));
        return string.Join('\n', answers);
    }
}
