using System.Text.Json;
using ShardForge.Admin;
using ShardForge.Cli;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Types;
using ShardForge.Tests.Cli;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Admin;

/// <summary>Tests <c>shardforge check</c>. SQL cannot corrupt a table, so the tests write stored rows and entries directly.</summary>
public sealed class ConsistencyCheckTests
{
    private const string Schema = """
        create table parent (id int primary key);
        create table t (id int primary key, code int unique, n int not null check (n > 0), parent int references parent, rank int,
            constraint ranked unique (rank) deferrable);
        create index by_n on t (n) include (code);
        insert into parent values (1);
        insert into t select i, i, i, 1, i from generate_series(1, 600) i
        """;

    private static readonly ShardForgeConfig s_config = new() { Durable = false, ShardCount = 3, OperationTimeout = SqlCalls.Limit };

    [Category("Slow")]
    [Test]
    public async Task Each_kind_of_corruption_is_named_with_its_rows()
    {
        using TempFolder data = new();
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(s_config with { DataDirectory = data });
        await db.RunAsync(Schema);
        ToolRun sound = await ToolRun.CallAsync("check", "--data", data);
        Assert.That((sound.Code, sound.Output), Is.EqualTo((ExitCode.Done, "")), sound.Error);
        Assert.That(sound.Error, Does.StartWith("2 tables with 601 rows and ").And.EndWith(": consistent.\n"));

        await db.Node.Client.RunInTransactionAsync(async (transaction, token) =>
        {
            CatalogImage catalog = await db.Node.Sql.Catalogs.ReadAsync(new TransactionStore(transaction, db.Node.Client), token);
            Table table = catalog.Tables.Single(static table => table.Name == "t");
            Put(Entry("by_n", Row(1, 1, 1, 1, 1)) with { Value = null });
            Put(Entry("by_n", Row(700, 700, 700, 1, 700)));
            Put(Entry("by_n", Row(2, 2, 99, 1, 2)));
            Put(Entry("by_n", Row(3, 77, 3, 1, 3)));
            Insert(Row(701, 701, null, 1, 701));
            Insert(Row(702, 702, -1, 1, 702));
            Insert(Row(703, 703, 1, 9, 703));
            Insert(Row(704, 4, 1, 1, 704));
            Insert(Row(705, 705, 1, 1, 5));
            Put(new StoredEntry(table.Storage.KeyOf(Row(706, 1, 1, 1, 1)), [0xFF]));
            return 0;

            StoredEntry Entry(string index, SqlValue[] row) =>
                table.Storage.EntryOf(table.Indexes.Single(each => each.Name == index), row)!.Value;
            void Put(StoredEntry entry) => transaction.PutOwned(entry.Key, entry.Value);
            void Insert(SqlValue[] row)
            {
                Put(new StoredEntry(table.Storage.KeyOf(row), table.Storage.ValueOf(row, transaction: 1)));
                foreach (TableIndex index in table.Indexes.Skip(1))
                    Put(Entry(index.Name, row));
            }
        }, options: null, CancellationToken.None);

        ConsistencyReport found = await db.Admin.CheckAsync();
        Assert.That(found.Problems.Where(static problem => problem.Name != "t_pkey")
            .Select(static problem => $"{problem.Table} {problem.Name}: {problem.Description}: {string.Join(' ', problem.Examples)}"),
            Is.EquivalentTo(new[]
            {
                "public.t by_n: row has no index entry: (id)=(1)",
                "public.t by_n: index entry has no row: (id)=(700)",
                "public.t by_n: index entry does not match its row: (id)=(2)",
                "public.t by_n: row's index entry has wrong contents: (id)=(3)",
                "public.t n: row violates NOT NULL: (id)=(701)",
                "public.t t_n_check: row violates CHECK: (id)=(702)",
                "public.t t_parent_fkey: row references a key that does not exist: (id)=(703)",
                "public.t t_code_key: row duplicates the unique key of another row: (id)=(4)",
                "public.t ranked: row duplicates the unique key of another row: (id)=(705)",
            }));
        Assert.That(found.Problems.Single(static problem => problem.Name == "t_pkey").Description, Does.Contain("corrupt"));
        ToolRun broken = await ToolRun.CallAsync("check", "--json", "--data", data);
        Assert.That(broken.Code, Is.EqualTo(ExitCode.Difference), broken.Error);
        Assert.That(JsonElement.Parse(broken.Output).GetProperty("problems").GetArrayLength(), Is.EqualTo(10));

        static SqlValue[] Row(params int?[] values) =>
            [.. values.Select(static value => value is { } n ? SqlValue.From((long)n) : SqlValue.Null)];
    }

    [Category("Slow")]
    [Test]
    public async Task Constraints_that_rows_need_not_satisfy_are_listed_instead_of_reported()
    {
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(s_config);
        await db.RunAsync("""
            create type mood as enum ('sad', 'fine');
            create table parent (id bigint primary key);
            create table t (n int, m mood, price numeric, name text, at timestamptz constraint past check (at <= now()));
            create unique index on t (lower(name)) where n > 0;
            create index on t (price, m) include (n);
            insert into t values (-1, 'sad', 1.0, 'A', now()), (-2, null, 1.00, 'a', null), (3, 'fine', null, null, null)
            """);
        await db.RunAsync("""
            alter table t add constraint positive check (n > 0) not valid;
            alter table t add constraint known foreign key (n) references parent not valid;
            alter table t add column later int not null default 7, alter n type bigint;
            create index on t (later)
            """);
        ConsistencyReport found = await db.Admin.CheckAsync();
        Assert.That(found.Problems, Is.Empty);
        Assert.That(found.Skipped.Select(static line => line.Split(' ')[0]), Is.EquivalentTo(new[] { "past", "positive", "known" }));
    }

    [Test]
    public async Task A_partitioned_table_has_no_index_that_waits_to_be_rebuilt()
    {
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(s_config);
        await db.RunAsync("""
            create table t (name text) partition by list (lower(name));
            create table rest partition of t default;
            create index on t (upper(name));
            insert into t values ('A'), ('b')
            """);
        ConsistencyReport found = await db.Admin.CheckAsync();
        Assert.That(found.Skipped, Is.Empty);
        Assert.That(found.IndexEntries, Is.EqualTo(2));
    }

    [Category("Slow")]
    [Test]
    public async Task Writers_and_schema_changes_cause_no_false_alarm()
    {
        await using ShardForgeCluster db = (await ShardForgeCluster.OpenAsync(s_config)).WithLocks();
        db.Changes().SmallTableRowsMax = 2;
        await db.RunAsync(Schema);
        Task changes = Task.Run(async () =>
        {
            await db.RunAsync("create index concurrently by_sum on t ((n + code))");
            await db.RunAsync("reindex index by_n");
            await db.RunAsync("drop index by_sum");
        });
        Task writes = Task.Run(async () =>
        {
            for (int i = 1; !changes.IsCompleted || i < 20; i++)
            {
                string state = await db.RunAsync($"update t set n = n + 1, code = -code where id % 50 = {i % 50}").StateAsync();
                Assert.That(state, Is.EqualTo("done").Or.EqualTo("40001").Or.EqualTo("40P01"));
            }
        });
        do
        {
            ConsistencyReport found = await db.Admin.CheckAsync();
            Assert.That(found.Problems, Is.Empty);
            Assert.That(found.Rows, Is.EqualTo(601));
        }
        while (!writes.IsCompleted);
        await Task.WhenAll(changes, writes);
    }
}
