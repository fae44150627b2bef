using System.Collections.Concurrent;
using System.Globalization;
using ShardForge.Storage;
using ShardForge.Testing;
using ShardForge.Tests.Cluster.Chaos;
using ShardForge.Tests.Sql.Databases;

namespace ShardForge.Tests.Sql.SchemaChanges;

/// <summary>Clients use SQL on three nodes, or one, during schema changes. The seed chooses the isolation level and all events.</summary>
/// <remarks>Long form: <c>SHARDFORGE_SEEDS</c> seeds from <c>SHARDFORGE_FIRST_SEED</c> on.</remarks>
[Category("Seeded")]
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
[Parallelizable(ParallelScope.All)]
[Spread]
public sealed class HistoryTests
{
    private static readonly string[] s_levels = ["read committed", "repeatable read", "serializable"];
    private static readonly string[] s_tables = ["accounts", "transfers", "lists", "parents", "children"];

    private readonly ConcurrentQueue<string> _events = new(), _states = new();
    private Task[] _clients = [];
    private volatile bool _isOver;
    private bool _movesTables, _ordersLocks;
    private int _done, _changed;

    /// <summary>The engine of the tests that name none. The tests of an add-on engine set it.</summary>
    internal IStorageEngineFactory Engine { get; init; } = StorageEngines.Lsm();

    private static IEnumerable<int> Seeds(int fewest) =>
        Enumerable.Range(Number("SHARDFORGE_FIRST_SEED", 1), Number("SHARDFORGE_SEEDS", fewest));

    private static int Number(string name, int otherwise) =>
        int.TryParse(Environment.GetEnvironmentVariable(name), CultureInfo.InvariantCulture, out int given) ? given : otherwise;

    [Category("Slow")]
    [TestCaseSource(nameof(Seeds), new object[] { 3 })]
    public Task Histories_hold_under_kills_splits_and_schema_changes(int seed) => RunAsync(seed, s_levels[seed % 3], hasFaults: true);

    [Category("Slow")]
    [Spread(false)]
    [TestCaseSource(nameof(Seeds), new object[] { 3 })]
    public Task Histories_hold_while_a_home_splits_and_tables_leave_it(int seed) =>
        RunAsync(seed, s_levels[seed % 3], hasFaults: true, shakesHome: true);

    [Category("Slow")]
    [TestCaseSource(nameof(Seeds), new object[] { 1 })]
    public Task Histories_hold_on_a_single_node(int seed) => RunAsync(seed, s_levels[(seed + 1) % 3], hasFaults: true, nodes: 1);

    [Category("Slow")]
    [TestCaseSource(nameof(Seeds), new object[] { 1 })]
    public async Task Schema_changes_make_no_writer_fail(int seed)
    {
        await RunAsync(seed, "read committed", hasFaults: false);
        Assert.That(_states.Distinct(), Is.EqualTo(new[] { "done" }));
    }

    private async Task RunAsync(int seed, string level, bool hasFaults, int nodes = 3, bool shakesHome = false)
    {
        (_movesTables, _ordersLocks) = (shakesHome, !hasFaults);
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new()
        {
            Seed = seed,
            Nodes = nodes,
            ShardCount = 2,
            StorageEngine = Engine,

            // Without faults, even a busy machine must not cause an election, which would lose row locks.
            ElectionTimeout = TimeSpan.FromMilliseconds(hasFaults ? 200 : 2_000),
        });
        await cluster[0].RunAsync(SqlWorkloads.Tables);
        SqlWorkloads workloads = new(level);
        Random random = new(seed);
        FaultKinds faults = nodes > 1 ? FaultKinds.NodeFailures | FaultKinds.Links : FaultKinds.NodeFailures;
        Nemesis nemesis = new(cluster, [], faults, random, calls => GoOnAsync(calls / 2), _events.Enqueue);
        _clients = [.. Enumerable.Range(0, 4).Select(_ => new Random(random.Next()))
            .Select((own, client) => Task.Run(() => ClientAsync(cluster, nemesis, workloads, client, own, kinds: hasFaults ? 4 : 2)))];
        try
        {
            for (int fault = 0; fault < 2 && hasFaults; fault++)
            {
                await GoOnAsync(random.Next(10, 30));
                await nemesis.StrikeAsync();
                if (shakesHome)
                    await SqlCalls.UntilAsync(() => ShakeAsync(cluster, random), "the split of the home");
                else if (fault == 0)
                    await SqlCalls.UntilAsync(() => SplitAsync(cluster[random.Next(nodes)], seed), "the split");
            }

            while (Volatile.Read(ref _changed) < 8)
                await GoOnAsync(5);
        }
        finally
        {
            _isOver = true;
            TestContext.Out.WriteLine(
                $"seed {seed}, {level}: {string.Join(' ', _states.CountBy(static state => state))}; {string.Join("; ", _events)}");
        }

        await Task.WhenAll(_clients).WaitAsync(SqlCalls.Limit);
        await SqlCalls.UntilAsync(async () => await SqlWorkloads.AttemptAsync(cluster[0], workloads.CheckAsync) == "done", "the check");
        await cluster[0].AssertIndexesAgreeAsync();
    }

    private static async Task<bool> SplitAsync(ShardForgeCluster node, int seed)
    {
        try
        {
            await node.Node.SplitShardAsync(BitConverter.GetBytes(seed), default);
            return true;
        }
        catch (ShardForgeException error) when (error is OutcomeUnknownException || error.IsTransient)
        {
            return node.GetStatus().Shards.Count > 2;
        }
    }

    private static async Task<bool> ShakeAsync(ShardForgeTestCluster cluster, Random random)
    {
        try
        {
            await cluster.ShakeHomeAsync(random);
            return true;
        }
        catch (InvalidOperationException error) when (error.Message.Contains("cannot be reached", StringComparison.Ordinal))
        {
            // The link to a node that has just come back may not be open yet.
            return false;
        }
        catch (ShardForgeException error) when (error is OutcomeUnknownException || error.IsTransient)
        {
            return false;
        }
    }

    private async Task GoOnAsync(int calls)
    {
        int target = Volatile.Read(ref _done) + calls;
        await SqlCalls.UntilAsync(
            () => Task.FromResult(Volatile.Read(ref _done) >= target || Array.Exists(_clients, static client => client.IsFaulted)),
                "calls");
        await Task.WhenAll(_clients.Where(static client => client.IsFaulted));
    }

    /// <summary>Client 0 changes the tables and audits them.</summary>
    private async Task ClientAsync(ShardForgeTestCluster cluster, Nemesis nemesis, SqlWorkloads workloads, int client, Random random,
        int kinds)
    {
        // The pace keeps a seed cheap: most of its time is a wait for elections.
        using PeriodicTimer pace = new(TimeSpan.FromMilliseconds(client == 0 ? 150 : 40));
        for (int i = 0; await pace.WaitForNextTickAsync() && !_isOver; i++)
        {
            if (Choose(cluster, client == 1 ? nemesis.Nodes : nemesis.Well, random) is not { } node)
                continue;
            node.Changes().Round = TimeSpan.FromMilliseconds(300);
            if (client > 0)
            {
                string state = await workloads.CallAsync(node, $"{client}/{i}", random, kinds);
                _states.Enqueue(state);
                Interlocked.Add(ref _done, state == "done" ? 1 : 0);
                continue;
            }

            node.Changes().SmallTableRowsMax = random.Next(3) == 0 ? 1_000 : 0;
            string change = _movesTables && i % 2 == 0
                ? $"alter table {s_tables[random.Next(s_tables.Length)]} set (colocation = {random.Next(2)})"
                : workloads.ChooseChange(random);

            // A new foreign key locks its table before the parent, and a transfer does the opposite. That is a deadlock in PostgreSQL too.
            if (_ordersLocks && change.EndsWith("references accounts", StringComparison.Ordinal))
                change = $"begin; lock accounts in share row exclusive mode; {change}; commit";
            string outcome = await SqlWorkloads.AttemptAsync(node, session => session.RunAsync(change));
            _events.Enqueue($"{change}: {outcome}");
            Interlocked.Add(ref _changed, outcome == "done" ? 1 : 0);
            await SqlWorkloads.AttemptAsync(node, SqlWorkloads.AuditAsync);
        }
    }

    internal static ShardForgeCluster? Choose(ShardForgeTestCluster cluster, int[] nodes, Random random)
    {
        try
        {
            return nodes.Length == 0 ? null : cluster[nodes[random.Next(nodes.Length)]];
        }
        catch (InvalidOperationException)
        {
            return null;    // it is down
        }
    }
}
