using ShardForge.Mvcc;
using ShardForge.Replication;
using ShardForge.Sql;
using ShardForge.Storage;
using ShardForge.Testing;
using ShardForge.Tests.Sql.Concurrency;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Transactions.Staging;

namespace ShardForge.Tests.Sql.LargeTransactions;

/// <summary>Helpers that make small transactions stage their writes, and stop them at a chosen step.</summary>
internal static class StagingCalls
{
    public const string Table = """
        create table t (id int primary key, code int unique, v int); create index on t (v);
        insert into t select i, i, 0 from generate_series(1, 40) i
        """;

    /// <summary>Starts nodes that have <see cref="Table"/>, and that stage all rows before each batch and at the commit.</summary>
    public static async Task<ShardForgeTestCluster> StartAsync(int nodes, IStorageEngineFactory? engine = null)
    {
        ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new()
        {
            Nodes = nodes,
            ShardCount = 3,
            StorageEngine = engine ?? StorageEngines.Lsm(),
            ElectionTimeout = TimeSpan.FromSeconds(nodes == 1 ? 0.1 : 1.5),
            OperationTimeout = SqlCalls.Limit,
            ReadyTimeout = SqlCalls.Limit,
        });
        await TestContext.Out.WriteLineAsync($"seed {cluster.Seed}");
        await cluster[0].RunAsync(Table);
        await cluster[0].UntilPublishedAsync();
        for (int node = 0; node < nodes; node++)
            (cluster[node].Staging().BufferBytes, cluster[node].Staging().SilenceMax) = (0, SqlCalls.Limit);
        return cluster;
    }

    public static StagedOutcomes Staging(this ShardForgeCluster node) => node.Node.Transactions.Staging;

    /// <summary>Stages what an open transaction has written so far.</summary>
    public static async Task StageAsync(this ShardForgeConnection session) =>
        Assert.That(await session.Session.Transaction.Store!.TryStageAsync(default), Is.True);

    /// <summary>Keeps committed writes staged in the replicas that the node has now, or lets them be published.</summary>
    public static void PausePublishing(this ShardForgeCluster node, bool isPaused = true) =>
        node.AllowPublishing(steps: isPaused ? 0 : long.MaxValue);

    /// <summary>Lets each replica publish or discard staged writes for so many steps.</summary>
    public static void AllowPublishing(this ShardForgeCluster node, long steps)
    {
        foreach (ShardReplica replica in node.Node.Replicas)
        {
            replica.Publisher.StepsLeft = steps;
            replica.Publisher.Start();
        }
    }

    public static Task UntilPublishedAsync(this ShardForgeCluster node) => SqlCalls.UntilAsync(
        () => Task.FromResult(node.Node.Replicas.All(static replica => replica.Staged.Length == 0)), "no staged writes to be left");

    /// <summary>Starts a statement, and returns it once it waits for a staged write or has ended.</summary>
    public static async Task<Task<string>> StartUntilWaitAsync(this ShardForgeCluster node, ShardForgeConnection session, string text)
    {
        TaskCompletionSource waits = new(TaskCreationOptions.RunContinuationsAsynchronously);
        node.Staging().OnWait = () => waits.TrySetResult();
        Task<string> statement = session.RunAsync(text);
        await Task.WhenAny(statement, waits.Task);
        return statement;
    }

    /// <summary>Counts the staged writes in the engines of a node.</summary>
    public static int CountStaged(this ShardForgeCluster node) => node.Node.Replicas.Sum(static replica =>
    {
        using IStorageIterator entries = replica.Engine.Scan(StagedKey.All);
        int count = 0;
        while (entries.MoveNext())
            count++;
        return count;
    });

    /// <summary>Stops the node's next large commit at a phase. The task completes when it is there, and its result lets it go on.</summary>
    public static Task<Action> StopAtAsync(this ShardForgeCluster node, StagedPhase phase)
    {
        TaskCompletionSource<Action> reached = new(TaskCreationOptions.RunContinuationsAsynchronously);
        TaskCompletionSource goesOn = new(TaskCreationOptions.RunContinuationsAsynchronously);
        node.Staging().OnPhase = now => now == phase && reached.TrySetResult(goesOn.SetResult) ? goesOn.Task : Task.CompletedTask;
        return reached.Task.WaitAsync(SqlCalls.Limit);
    }
}
