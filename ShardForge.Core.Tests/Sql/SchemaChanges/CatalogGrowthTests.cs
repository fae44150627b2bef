using System.Globalization;
using ShardForge.Sql;
using ShardForge.Sql.Catalog;
using ShardForge.Testing;
using ShardForge.Tests.Sql.Planning;

namespace ShardForge.Tests.Sql.SchemaChanges;

/// <summary>Tests that DDL and the statements after it do as much work (allocated bytes) in a large catalog as in a small one.</summary>
[Category("Slow")]
[Spread]
public sealed class CatalogGrowthTests
{
    private const int FewTables = 10, ManyTables = 200, RunsMax = 20;

    private const string Table = """
        create table t# (id bigserial primary key, owner int references owners, name text not null unique default 'none',
            mood mood, price numeric check (price > 0), at timestamptz default now());
        create index on t# (lower(name)) where price > 1;
        create view v# as select id, name from t# where twice(price) > 2;
        comment on table t# is 'table'; comment on column t#.name is 'column';
        grant select on t#, v# to reader;
        """;

    private const string Start = """
        create role reader; create type mood as enum ('sad', 'glad'); create table owners (id int primary key);
        create function twice(n numeric) returns numeric immutable return 2 * n;
        """;

    private static readonly string[] s_steps =
    [
        Table,
        "alter table t# add column extra int default 1",
        "alter table t# rename column extra to more",
        "alter table t# add constraint c# check (more > 0)",
        "create sequence s#; alter sequence s# owned by t#.more",
        "create type e# as enum ('a'); alter table t# add column e e#",
        "create function f#(n int) returns int return n",
        "create function f#(n text) returns text return n",
        "select to_regclass('t#'), 't#'::regtype, obj_description('t#'::regclass), pg_get_serial_sequence('t#', 'id')",
        "select c.*, n.nspname from pg_class c join pg_namespace n on n.oid = c.relnamespace where relname = 't#' and nspname = 'public'",
        """
        select attname, format_type(atttypid, atttypmod), pg_get_expr(adbin, adrelid), typname, col_description(attrelid, attnum)
        from pg_attribute a left join pg_attrdef d on attrelid = adrelid and attnum = adnum left join pg_type t on atttypid = t.oid
        where attrelid = 't#'::regclass and attnum > 0 and not attisdropped order by attnum
        """,
        """
        select i.relname, pg_get_indexdef(indexrelid) from pg_class t join pg_index d on t.oid = indrelid
        join pg_class i on indexrelid = i.oid left join pg_namespace n on n.oid = t.relnamespace
        where i.relkind = 'i' and t.relname in ('t#', 'v#') and nspname = any (current_schemas(false))
        """,
        "select conname, pg_get_constraintdef(oid) from pg_constraint where conrelid = 't#'::regclass",
        "select * from pg_description where objoid = 't#'::regclass",
        "select objid from pg_depend where refobjid = 't#'::regclass",
        "select exists (select from information_schema.tables where table_schema = 'public' and table_name = 't#')",
        "select * from information_schema.columns where table_schema = 'public' and table_name = 't#'",
        """
        select column_name from information_schema.table_constraints c join information_schema.key_column_usage k
        on k.constraint_name = c.constraint_name and k.table_schema = c.table_schema where c.table_name = 't#'
        """,
        "select * from pg_indexes where schemaname = 'public' and tablename = 't#'",
        "insert into t# (price) values (1)",
        "set role reader; select * from v#; reset role",
        "alter table t# rename to u#",
        "revoke select on u# from reader; alter table u# owner to reader",
        "truncate u#",
        "drop function f#(int)",
        "drop table u# cascade",
        "create schema z#; create table z#.t (id serial); drop schema z# cascade",
    ];

    [Test]
    public async Task Work_does_not_grow_with_the_number_of_tables()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await using ShardForgeConnection session = await node.OpenAsync(Start + Tables(0, FewTables));
        long[] small = await MeasureAsync(session, 1_000, static (runs, _) => runs == 3);
        await session.RunAsync(Tables(FewTables, ManyTables));
        long[] large = await MeasureAsync(session, 2_000,
            (runs, least) => runs == RunsMax || least.Zip(small).All(static pair => pair.First < 1.5 * pair.Second));

        using (Assert.EnterMultipleScope())
        {
            foreach ((int i, string step) in s_steps.Index())
                Assert.That(large[i], Is.LessThan(1.5 * small[i]), step);
        }
    }

    [Test]
    public async Task Work_does_not_grow_with_the_ddl_that_the_transaction_has_run()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await using ShardForgeConnection session = await node.OpenAsync(Start + "begin;" + Tables(0, FewTables));
        long small = await LeastAsync(1_000, 2);
        await session.RunAsync(Tables(FewTables, ManyTables));

        Assert.That(await LeastAsync(2_000, RunsMax), Is.LessThan(1.5 * small));

        async Task<long> LeastAsync(int first, int runs)
        {
            long least = long.MaxValue;
            for (int number = first; number < first + runs; number++)
                least = Math.Min(least, await BytesOfAsync(session, Numbered(Table, number)));
            return least;
        }
    }

    [Test]
    public async Task Another_node_reads_only_what_has_changed()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        await using ShardForgeConnection changer = await cluster[0].OpenAsync(Start + Tables(0, 2));
        await using ShardForgeConnection reader = await cluster[1].OpenAsync("select * from owners");
        long small = (await ReadsAsync(1_000)).Max();
        await changer.RunAsync(Tables(2, ManyTables / 3));

        Assert.That((await ReadsAsync(2_000)).Order().ElementAt(2), Is.LessThan(2 * small));

        // A background task may read the new catalog first, which makes a run cheaper, so the bound comes from the most costly run.
        async Task<List<long>> ReadsAsync(int first)
        {
            List<long> bytes = [];
            for (int number = first; number < first + 5; number++)
            {
                await changer.RunAsync(Numbered(Table, number));
                bytes.Add(await BytesOfAsync(reader, Numbered("select 't#'::regclass", number)));
            }

            return bytes;
        }
    }

    [Test]
    public async Task A_version_that_a_plan_keeps_alive_does_not_keep_its_caches()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await using ShardForgeConnection session = await node.OpenAsync(Start + "select count(*) from pg_attribute, owners");
        CatalogImage planned = await node.Node.Sql.Catalogs.ReadLatestAsync(node.Node.Client, CancellationToken.None);
        CatalogObjects cached = planned.Objects;
        for (int number = 0; number < 8; number++)
            await session.RunAsync(Numbered("create table t# ()", number));

        Assert.That(planned.Objects, Is.Not.SameAs(cached));
    }

    private static string Numbered(string text, int number) =>
        text.Replace("#", number.ToString(CultureInfo.InvariantCulture), StringComparison.Ordinal);

    private static string Tables(int first, int end) => string.Concat(Enumerable.Range(first, end - first).Select(i => Numbered(Table, i)));

    // Now and then a statement draws a block of ids, compiles a pattern or does periodic work, so each step counts with its cheapest run.
    // Work that grows with the catalog is in every run.
    private static async Task<long[]> MeasureAsync(ShardForgeConnection session, int first, Func<int, long[], bool> isEnough)
    {
        long[] least = [.. s_steps.Select(static _ => long.MaxValue)];
        for (int number = first; !isEnough(number - first, least); number++)
        {
            foreach ((int i, string step) in s_steps.Index())
            {
                await session.RunAsync(Numbered("comment on table owners is '#'", number + i));
                least[i] = Math.Min(least[i], await BytesOfAsync(session, Numbered(step, number)));
            }
        }

        return least;
    }

    private static async Task<long> BytesOfAsync(ShardForgeConnection session, string text)
    {
        AllocationMeter meter = new();
        await meter.RunAsync(() => session.RunAsync(text));
        return meter.Bytes;
    }
}
