using System.Data.Common;
using System.Globalization;

namespace ShardForge.Tests.Processes;

/// <summary>Work that never has to wait is on every thread of the pool, while somebody writes.</summary>
/// <remarks>The arguments: the word that chose the session, the data directory, and what to do. The result is 0; a write that fails ends
/// the process with its error.</remarks>
internal static class ComputingSession
{
    private const string Table = "create table t (id int primary key); insert into t select generate_series(1, 10000)";

    private static readonly TimeSpan s_workMax = TimeSpan.FromSeconds(40);

    /// <summary>So many loops of the host's own.</summary>
    public static Task<int> RunLoopsAsync(string[] args) => RunAsync(args[1], setup: null, (_, ending) => Task.WhenAll(
        Enumerable.Range(0, int.Parse(args[2], CultureInfo.InvariantCulture)).Select(_ => Task.Factory.StartNew(
            () =>
            {
                while (!ending.IsCancellationRequested)
                    Thread.SpinWait(1_000);
            },
            CancellationToken.None, TaskCreationOptions.PreferFairness, TaskScheduler.Default))));

    /// <summary>A statement over the table t, in a pool that cannot grow.</summary>
    public static Task<int> RunStatementAsync(string[] args)
    {
        // Before the node is there: it may raise the minimum as it starts, and no maximum is taken below that.
        ThreadPool.GetMaxThreads(out _, out int completionPorts);
        return ThreadPool.SetMaxThreads(Environment.ProcessorCount, completionPorts)
            ? RunAsync(args[1], Table, (node, ending) => ExecuteAsync(node, args[2], ending))
            : throw new InvalidOperationException("The pool could not be bounded.");
    }

    private static async Task ExecuteAsync(ShardForgeCluster node, string statement, CancellationToken ending)
    {
        await using DbCommand command = node.Sql.CreateCommand(statement);
        command.CommandTimeout = 0;
        try
        {
            await command.ExecuteNonQueryAsync(ending);
        }
        catch (DbException error) when (error.SqlState == "57014")
        {
            // The writes are done.
        }
    }

    private static async Task<int> RunAsync(string directory, string? setup, Func<ShardForgeCluster, CancellationToken, Task> work)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(
            new ShardForgeConfig { DataDirectory = directory, OperationTimeout = TimeSpan.FromSeconds(30) });
        if (setup is not null)
            await ExecuteAsync(node, setup, CancellationToken.None);

        // A timer would need a thread of the pool.
        using CancellationTokenSource ending = new();
        new Thread(() =>
        {
            Thread.Sleep(s_workMax);
            ending.Cancel();
        })
        { IsBackground = true }.Start();

        Task working = work(node, ending.Token);
        for (int i = 0; i < 5; i++)
        {
            await Task.Delay(TimeSpan.FromMilliseconds(100));
            await node.PutAsync($"written/{i}", "meanwhile");
        }

        bool wasBeside = !ending.IsCancellationRequested && !working.IsCompleted;
        await ending.CancelAsync();
        await working;
        return wasBeside ? 0 : throw new InvalidOperationException("The writes got a thread only when the work had ended.");
    }
}
