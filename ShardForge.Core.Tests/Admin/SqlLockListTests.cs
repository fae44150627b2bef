using System.Text.Json;
using ShardForge.Admin;
using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Cli;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Sql.Concurrency;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Admin;

/// <summary>Tests what <c>shardforge locks</c> and <c>shardforge transactions</c> show about SQL sessions.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class SqlLockListTests
{
    [Test]
    public async Task Any_node_lists_the_locks_and_waits_of_all_nodes()
    {
        await using ShardForgeTestCluster cluster = await TestSettings.StartHealthyClusterAsync(nodes: 3);
        await cluster[0].RunAsync("""
            create table t (id int primary key, n int); insert into t values (1, 0), (2, 0);
            create table u (id int primary key, v int unique)
            """);
        await using ShardForgeConnection a = await cluster[0].OpenAsync(
            "begin; update t set n = 1 where id = 1; select from t where id = 2 for share; insert into u values (1, 1)");
        await using ShardForgeConnection b = await cluster[1].OpenAsync("begin"), c = await cluster[2].OpenAsync("begin");
        await using ShardForgeConnection d = await cluster[1].OpenAsync("select pg_advisory_lock(-1, 2)");
        await using ShardForgeConnection e = await cluster[2].OpenAsync("select 1");
        int[] pids = [await a.PidAsync(), await b.PidAsync(), await c.PidAsync(), await d.PidAsync(), await e.PidAsync()];
        Task[] waits =
        [
            b.RunAsync("delete from t where id = 1; commit"), c.RunAsync("lock table u in share mode; commit"),
            e.RunAsync("select pg_advisory_xact_lock_shared(-1, 2)"),
        ];
        string[] expected =
        [
            "a Row FOR NO KEY UPDATE public.t awaited", "a Row FOR SHARE public.t", "a Row WRITE public.u", "a Row WRITE public.u u_v_key",
            "a Table RowExclusiveLock public.t", "a Table RowExclusiveLock public.u awaited", "a Table RowShareLock public.t",
            "b Row FOR UPDATE public.t waits for a", "b Table RowExclusiveLock public.t", "c Table ShareLock public.u waits for a",
            "d Advisory ExclusiveLock -1,2 awaited", "e Advisory ShareLock -1,2 waits for d",
        ];
        for (int i = 0; i < cluster.Count; i++)
        {
            IClusterAdmin admin = cluster[i].Admin;
            Assert.That(await UntilAsync(async () => (await admin.GetLocksAsync()).Select(Show), expected), Is.EqualTo(expected));
        }

        string[] nodes = [.. Enumerable.Range(0, 3).Select(i => cluster[i].GetStatus().NodeId)];
        expected = [$"a {nodes[0]} 7 2 ", $"b {nodes[1]} 1 0 a", $"c {nodes[2]} 0 0 a", $"d {nodes[1]} 1 1 ", $"e {nodes[2]} 0 0 d"];
        Assert.That(await UntilAsync(async () => (await cluster[2].Admin.GetTransactionsAsync())
            .Select(one => $"{NameOf(one.ProcessId)} {one.Node} {one.Locks} {one.Awaited} {NamesOf(one.WaitsFor)}"), expected),
            Is.EqualTo(expected));

        await a.RunAsync("commit");
        await d.RunAsync("select pg_advisory_unlock_all()");
        await Task.WhenAll(waits);
        await SqlCalls.UntilAsync(async () => (await cluster[1].Admin.GetLocksAsync()).Count == 0, "an empty list");

        char NameOf(int? pid) => (char)('a' + Array.IndexOf(pids, pid ?? 0));

        string NamesOf(IReadOnlyList<int> some) => string.Concat(some.Select(pid => NameOf(pid)));

        string Show(LockOverview one) => $"{NameOf(one.ProcessId)} {one.Kind} {one.Mode} {one.Table}{one.AdvisoryKey} {one.Index}".TrimEnd()
            + (one.IsAwaited ? " awaited" : "") + (one.IsWaiting ? $" waits for {NamesOf(one.WaitsFor)}" : "");
    }

    [Category("Slow")]
    [Test]
    public async Task The_commands_show_a_waiter_behind_a_transaction_with_more_rows_than_are_listed()
    {
        using TempFolder data = new();
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { DataDirectory = data, NodeId = "n1" });
        await db.RunAsync("create table t (id int primary key); insert into t select generate_series(1, 10100)");
        await using ShardForgeConnection large = await db.OpenAsync("begin; select from t where id > 1 for update");
        await using ShardForgeConnection small = await db.OpenAsync("begin; select from t where id = 1 for share");
        (int holder, int waiter) = (await large.PidAsync(), await small.PidAsync());
        Task waiting = small.RunAsync("select from t where id = 10100 for share");
        await db.UntilBlockedAsync(waiter, holder);

        string[][] transactions = [];
        await SqlCalls.UntilAsync(async () => (transactions = await ReadAsync("transactions")) is [_, [.., not ""]], "the waiter");
        Assert.That(transactions.Select(static row => $"{row[3]} {row[4]} {row[5]} {row[7]}"),
            Is.EqualTo(new[] { $"1 {holder} n1 ", $"0 {waiter} n1 {holder}" }));
        string[][] rows = [];
        await SqlCalls.UntilAsync(async () => (rows = await ReadAsync("locks")).Any(static row => row is [.., not ""]), "the wait");
        Assert.That(rows.Count(static row => row[5] == "row"), Is.InRange(1_000, 10_000));
        Assert.That(rows.Select(static row => string.Join('|', row[5..])),
            Does.Contain($"row|FOR SHARE|public.t|{waiter}|n1|yes|").And.Contain($"row|FOR SHARE|public.t|{waiter}|n1|no|{holder}"));
        using JsonDocument locks = JsonDocument.Parse(await ToolRun.ReadAsync("locks", "--json", "--data", data));
        Assert.That(string.Join(' ', locks.RootElement[0].EnumerateObject().Select(static field => field.Name)),
            Is.EqualTo("key shard transaction since isAwaited kind mode table index processId node isWaiting waitsFor"));
        await large.RunAsync("commit");
        await waiting;

        async Task<string[][]> ReadAsync(string command) => [.. (await ToolRun.ReadAsync(command, "--data", data))
            .Split('\n', StringSplitOptions.RemoveEmptyEntries).Select(static line => line.Split('\t'))];
    }

    [Category("Slow")]
    [Test]
    public async Task A_node_that_is_cut_off_still_lists_the_locks_of_its_own_sessions()
    {
        await using ShardForgeTestCluster cluster = await TestSettings.StartHealthyClusterAsync(nodes: 3);
        await cluster[0].RunAsync("create table t (id int primary key)");
        await using ShardForgeConnection session = await cluster[0].OpenAsync("begin; insert into t values (1)");
        int pid = await session.PidAsync();
        cluster.Partition([0]);
        IReadOnlyList<LockOverview> locks = await cluster[0].Admin.GetLocksAsync();
        cluster.Heal();
        Assert.That(locks.Where(one => one.ProcessId == pid).Select(static one => one.Kind),
            Is.EquivalentTo(new[] { LockKind.Row, LockKind.Table }));
    }

    /// <summary>Polls until the lines are the expected ones. Waits begin in the background, and a busy node may answer too late.</summary>
    private static async Task<string[]> UntilAsync(Func<Task<IEnumerable<string>>> read, string[] expected)
    {
        using CancellationTokenSource limit = new(SqlCalls.Limit);
        using PeriodicTimer pause = new(TimeSpan.FromMilliseconds(40));
        while (true)
        {
            string[] lines = [.. (await read()).Order(StringComparer.Ordinal)];
            if (lines.SequenceEqual(expected) || limit.IsCancellationRequested)
                return lines;
            await pause.WaitForNextTickAsync();
        }
    }
}
