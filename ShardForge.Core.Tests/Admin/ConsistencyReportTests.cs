using ShardForge.Admin;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Types;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Admin;

/// <summary>What the consistency check counts and shows for stored rows and entries that the tests write directly.</summary>
[Category("Slow")]
public sealed class ConsistencyReportTests
{
    private static readonly ShardForgeConfig s_config = new() { Durable = false, ShardCount = 1, OperationTimeout = SqlCalls.Limit };

    [Test]
    public async Task Every_constraint_of_a_kind_is_checked_and_a_problem_has_its_full_count_and_five_examples()
    {
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(s_config);
        await db.RunAsync("""
            create domain small as int check (value < 100);
            create table parent (a int, b int, primary key (a, b));
            create table other (id int primary key);
            create table t (id int primary key, a int, b int, c small, d small, e int,
                constraint first check (a > 0), constraint second check (10 / e > 0),
                constraint pair foreign key (a, b) references parent match full, constraint single foreign key (e) references other);
            insert into other values (0)
            """);
        await WriteAsync(db, static table =>
        [
            .. Enumerable.Range(1, 7).SelectMany(id => Whole(table, id, null, null, null, 100, null)),
            .. Whole(table, 8, -1, null, 100, null, null),
            .. Whole(table, 9, null, null, null, null, 0),
            .. Whole(table, 10, null, null, null, null, 20),
        ]);
        Assert.That(await CheckAsync(db), Is.EquivalentTo(
        [
            "d: value violates its domain: 7 (id)=(1) (id)=(2) (id)=(3) (id)=(4) (id)=(5)",
            "c: value violates its domain: 1 (id)=(8)",
            "first: row violates CHECK: 1 (id)=(8)",
            "pair: row violates MATCH FULL: 1 (id)=(8)",
            "second: its expression fails for the row: 1 (id)=(9)",
            "second: row violates CHECK: 1 (id)=(10)",
            "single: row references a key that does not exist: 1 (id)=(10)",
        ]));
    }

    [Test]
    public async Task Duplicates_of_a_deferrable_key_are_found_across_batches_and_nulls_count_only_if_they_are_not_distinct()
    {
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(s_config);
        await db.RunAsync("""
            create table t (id int primary key, a int, b int, constraint distinct_nulls unique (a) deferrable,
                constraint equal_nulls unique nulls not distinct (b) deferrable);
            insert into t select i, i, i from generate_series(1, 256) i;
            insert into t values (300, null, null)
            """);
        await WriteAsync(db, static table => [.. Whole(table, 301, 256, 301), .. Whole(table, 302, null, null)]);
        Assert.That(await CheckAsync(db), Is.EquivalentTo(
        [
            "distinct_nulls: row duplicates the unique key of another row: 1 (id)=(301)",
            "equal_nulls: row duplicates the unique key of another row: 1 (id)=(302)",
        ]));
        ConsistencyReport report = await db.Admin.CheckAsync();
        Assert.That((report.Tables, report.Rows, report.IndexEntries), Is.EqualTo((1, 259L, 518L)));
    }

    [Test]
    public async Task A_unique_entry_that_points_to_a_row_with_another_value_is_wrong_and_no_duplicate()
    {
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(s_config);
        await db.RunAsync("create table t (id int primary key, a int constraint u unique); insert into t values (1, 1), (2, 2), (3, 3)");
        await WriteAsync(db, static table => [Whole(table, 2, 1)[1], Whole(table, 9, 3)[1]]);
        Assert.That(await CheckAsync(db), Is.EquivalentTo(
        [
            "u: row's index entry has wrong contents: 2 (id)=(1) (id)=(3)",
            "u: index entry does not match its row: 1 (id)=(2)",
            "u: index entry has no row: 1 (id)=(9)",
        ]));
    }

    [Test]
    public async Task Tables_of_other_databases_are_checked_under_their_names_and_temporary_ones_are_left_out()
    {
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(s_config);
        await db.RunAsync("create table t (id int primary key); insert into t values (1); alter table t add check (id > 0) not valid");
        await db.RunAsync("create database copy template shardforge");
        await using ShardForge.Sql.ShardForgeConnection other = await db.OpenAsync("create temp table mine as select 1");
        ConsistencyReport report = await db.Admin.CheckAsync();
        Assert.That((report.Tables, report.Rows), Is.EqualTo((2, 2L)));
        Assert.That(report.Skipped.Select(static line => line.Split(':')[0]),
            Is.EquivalentTo(["t_id_check of public.t", "t_id_check of copy.public.t"]));
    }

    /// <summary>The stored row, followed by its index entries.</summary>
    private static StoredEntry[] Whole(Table table, params int?[] values)
    {
        SqlValue[] row = [.. values.Select(static value => value is { } n ? SqlValue.From((long)n) : SqlValue.Null)];
        return
        [
            new(table.Storage.KeyOf(row), table.Storage.ValueOf(row, transaction: 1)),
            .. table.Indexes.Skip(1).SelectMany(index => table.Storage.EntriesOf(index, row)),
        ];
    }

    private static async Task WriteAsync(ShardForgeCluster db, Func<Table, StoredEntry[]> entries) =>
        await db.Node.Client.RunInTransactionAsync(async (transaction, token) =>
        {
            CatalogImage catalog = await db.Node.Sql.Catalogs.ReadAsync(new TransactionStore(transaction, db.Node.Client), token);
            foreach (StoredEntry entry in entries(catalog.Tables.Single(static table => table.Name == "t")))
                transaction.PutOwned(entry.Key, entry.Value);
            return 0;
        }, options: null, CancellationToken.None);

    private static async Task<IEnumerable<string>> CheckAsync(ShardForgeCluster db) => (await db.Admin.CheckAsync()).Problems
        .Select(static problem => $"{problem.Name}: {problem.Description}: {problem.Count} {string.Join(' ', problem.Examples)}");
}
