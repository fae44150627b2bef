using System.Data.Common;
using System.Globalization;

namespace ShardForge.Tests.Processes;

/// <summary>Runs CPU-bound work on every thread pool thread while a client writes.</summary>
/// <remarks>
/// The arguments are the session name, the data directory and the work to run. The result is 0. A failed write ends the process with its
/// error.
/// </remarks>
internal static class ComputingSession
{
    private const string Table = "create table t (id int primary key); insert into t select generate_series(1, 10000)";

    private static readonly TimeSpan s_workMax = TimeSpan.FromSeconds(40);

    /// <summary>Runs the given number of busy loops, as a host application might.</summary>
    public static Task<int> RunLoopsAsync(string[] args) => RunAsync(args[1], setup: null, (_, ending) => Task.WhenAll(
        Enumerable.Range(0, int.Parse(args[2], CultureInfo.InvariantCulture)).Select(_ => Task.Factory.StartNew(
            () =>
            {
                while (!ending.IsCancellationRequested)
                    Thread.SpinWait(1_000);
            },
            CancellationToken.None, TaskCreationOptions.PreferFairness, TaskScheduler.Default))));

    /// <summary>Runs a statement on the table t, in a thread pool that cannot grow.</summary>
    public static Task<int> RunStatementAsync(string[] args)
    {
        // Set the maximum before the node starts: the node may raise the minimum, and a maximum below the minimum is rejected.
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
