using ShardForge.Replication.Protocol;
using ShardForge.Sql;
using ShardForge.Sql.Ddl.SchemaChanges;

namespace ShardForge.Tests.Sql.SchemaChanges;

/// <summary>Rows and entries that are written in bulk, outside their transaction.</summary>
[Spread]
public sealed class BulkCopyTests
{
    [Test]
    public void Merged_buffers_sort_their_entries_and_report_the_lowest_duplicate([Range(0, 5)] int seed)
    {
        Random random = new(seed);
        List<string> keys = [.. Enumerable.Range(0, 1_500)
            .Select(_ => string.Concat(Enumerable.Range(0, 4).Select(_ => $"{random.Next(6):X18}"))).Distinct()];
        string[] twice = seed < 3 ? [] : [keys[5], keys[300], keys[^1]];
        keys.AddRange(twice);
        if (seed % 3 > 0)
            keys.Sort((left, right) => string.CompareOrdinal(left, right) * (seed % 3 == 1 ? 1 : -1));

        EntryBuffer all = new();
        foreach (string[] some in keys.Chunk(400))
        {
            EntryBuffer page = new();
            foreach (string key in some[1..])
                page.Add(Convert.FromHexString(key), ValueOf(key));
            all.Add(Convert.FromHexString(some[0]), ValueOf(some[0]));
            all.Add(page.Run);
        }

        Assert.That(all.Bytes, Is.GreaterThanOrEqualTo(keys.Sum(static key => ValueOf(key).Length)));
        Assert.That(all.Sort() is { } found ? Convert.ToHexString(found) : null, Is.EqualTo(twice.Min(StringComparer.Ordinal)));
        keys.Sort(StringComparer.Ordinal);
        for (int i = 0; twice.Length == 0 && i < keys.Count; i++)
        {
            Assert.That(Convert.ToHexString(all.Run.KeyAt(i)), Is.EqualTo(keys[i]));
            Assert.That(all.Run.Read(i).Value.SequenceEqual(ValueOf(keys[i])), Is.True);
        }

        static byte[] ValueOf(string key) => Convert.FromHexString(string.Concat(Enumerable.Repeat(key, 2 * (key[^1] - '0'))));
    }

    [Test]
    public void The_filter_of_written_keys_suspects_every_repeated_key_and_few_others()
    {
        WrittenKeys written = new(wordCount: 1_000);
        Assert.That(written.Add(BufferOf(0)), Has.Count.LessThan(10));
        Assert.That(written.Add(BufferOf(900)), Is.SupersetOf(Enumerable.Range(0, 100)).And.Count.LessThan(120));

        static WriteRun BufferOf(int first)
        {
            EntryBuffer entries = new();
            foreach (int key in Enumerable.Range(first, 1_000))
                entries.Add(BitConverter.GetBytes(key), []);
            return entries.Run;
        }
    }

    [TestCase(20, 30, "23505")]
    [TestCase(30, 20, "23514")]
    public async Task A_load_fails_at_its_first_bad_row(int duplicate, int negative, string state)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        await using ShardForgeConnection session = await node.OpenAsync("begin; create table t (id int primary key, n int check (n > 0))");
        Assert.That(await session.RunAsync($"""
            insert into t select case when i = {duplicate} then 1 else i end, (i <> {negative})::int from generate_series(1, 200) i
            """).StateAsync(), Is.EqualTo(state));
    }

    [Test]
    public async Task A_duplicate_comes_before_the_failing_index_expression_of_a_later_row([Values("begin;", "")] string begin)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        await using ShardForgeConnection session =
            await node.OpenAsync($"{begin} create table t (id int primary key, n int); create unique index on t ((100 / n))");
        Assert.That(await session.RunAsync("insert into t values (1, 1), (1, 2), (3, 0)").StateAsync(), Is.EqualTo("23505"));
    }

    [Category("Slow")]
    [Test]
    public async Task Loads_of_two_tables_follow_nested_savepoints_deletes_and_duplicates([Range(1, 3)] int seed)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(
            new ShardForgeConfig { Durable = false, ShardCount = 2, Limits = Limits.Default with { TransactionBytesMax = 1024 * 1024 } });
        await using ShardForgeConnection session = await node.OpenAsync("""
            begin; create table t0 (id int primary key, code int unique, body text); create table t1 (like t0 including all); savepoint s
            """);
        const string Sums = "select count(*), coalesce(sum(id), 0) from t0; select count(*), coalesce(sum(id), 0) from t1";
        Random random = new(seed);
        HashSet<(int Table, int Id)> rows = [];
        Stack<HashSet<(int, int)>> savepoints = new([[]]);
        for (int step = 0; step < 40; step++)
        {
            (int table, int first, int choice) = (random.Next(2), random.Next(8) * 120, random.Next(9));
            (int, int)[] some = [.. Enumerable.Range(first, choice == 0 ? 1 : 120).Select(id => (table, id))];
            if (choice < 5 && await session.RunAsync(
                $"insert into t{table} select i, -i, repeat('x', 2500) from generate_series({first}, {some[^1].Item2}) i").StateAsync()
                is var state)
            {
                Assert.That(state, Is.EqualTo(rows.Overlaps(some) ? "23505" : "done"), $"step {step}");
                choice = rows.Overlaps(some) ? 8 : choice;
                rows.UnionWith(some);
            }

            if (choice == 5)
            {
                await session.RunAsync($"delete from t{table} where id between {first} and {first + 119}");
                rows.ExceptWith(some);
            }
            else if (choice == 6)
            {
                await session.RunAsync("savepoint s");
                savepoints.Push([.. rows]);
            }
            else if (choice > 6)
            {
                bool goesFurther = choice == 7 && savepoints.Count > 1 && savepoints.TryPop(out _);
                await session.RunAsync(goesFurther ? "rollback to s; release s; rollback to s" : "rollback to s");
                rows = [.. savepoints.Peek()];
            }

            if (step % 3 == 0)
                Assert.That(await session.RunAsync(Sums), Is.EqualTo($"{SumOf(0)} {SumOf(1)}"), $"step {step}");
        }

        await session.RunAsync("commit");
        await node.UntilSweptAsync();
        Assert.That(await node.RunAsync(Sums), Is.EqualTo($"{SumOf(0)} {SumOf(1)}"));
        await node.AssertIndexesAgreeAsync();

        string SumOf(int table) => $"{rows.Count(row => row.Table == table)}|{rows.Sum(row => row.Table == table ? row.Id : 0)}";
    }

    [Category("Slow")]
    [Test]
    public async Task A_template_with_many_tables_and_sequences_is_copied_whole_within_the_transaction_limit()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(
            new ShardForgeConfig { Durable = false, ShardCount = 2, Limits = Limits.Default with { TransactionBytesMax = 1024 * 1024 } });
        int[] tables = [.. Enumerable.Range(1, 35)];
        foreach (int i in tables)
        {
            await node.RunAsync($"""
                create table t{i} (id serial primary key, body text);
                insert into t{i} (body) select repeat('x', 10000) from generate_series(1, {RowsOf(i)})
                """);
        }

        await node.RunAsync("create database twin template postgres");
        await SqlCalls.UntilAsync(async () => !await JobRows.ReadAllAsync(node.Node.Client, default).AnyAsync(), "the end of the job");
        await node.Changes().Dropped.SweepAllAsync(default);
        await using ShardForgeConnection twin = await node.Sql.OpenConnectionAsync();
        await twin.ChangeDatabaseAsync("twin");
        foreach (int i in tables)
        {
            Assert.That(await twin.RunAsync($"insert into t{i} default values; select count(*), sum(length(body)) from t{i}"),
                Is.EqualTo($"{RowsOf(i) + 1}|{RowsOf(i) * 10_000}"));
        }

        static int RowsOf(int table) => table == 34 ? 130 : 4;
    }
}
