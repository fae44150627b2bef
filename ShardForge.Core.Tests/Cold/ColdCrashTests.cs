using ShardForge.Node;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Encryption;
using static ShardForge.Tests.Cold.ColdData;

namespace ShardForge.Tests.Cold;

public enum ColdWork
{
    Upload,
    Split,
    Deletion,
}

/// <summary>
/// Kills a node, or cuts its power, at a step of its work on cold data. A step is a change of its files or of the store.
/// </summary>
/// <remarks>A run takes a few steps that follow from its seed, and every step with <c>SHARDFORGE_LONG</c>.</remarks>
public sealed class ColdCrashTests
{
    private const int Keys = 300;

    [Category("Slow")]
    [Test]
    public async Task Nothing_is_lost_and_no_object_stays_behind([Values] ColdWork work, [Values] bool isEncrypted)
    {
        int stride = Environment.GetEnvironmentVariable("SHARDFORGE_LONG") == "1" ? 1 : work == ColdWork.Split ? 29 : 7;
        int seed = TestContext.CurrentContext.Random.Next(1_000), step = 1 + (seed % stride);
        await TestContext.Out.WriteLineAsync($"seed {seed}");
        while (await CrashAsync(work, step, seed, isEncrypted))
            step += stride;
        await TestContext.Out.WriteLineAsync($"{work} has fewer than {step} steps");
    }

    /// <returns>False if the work had ended before the step.</returns>
    private static async Task<bool> CrashAsync(ColdWork work, int step, int seed, bool isEncrypted)
    {
        FaultyFileSystem files = new();
        FlakyStore store = new(), mortal = new(store.Inner);
        SkippingTime time = new();
        NodeEnvironment environment = Quick with { FileSystem = files };
        ShardForgeConfig config = ConfigOf(Path.GetFullPath("/cold"), mortal) with { TimeProvider = time };
        config = config with { Encryption = isEncrypted ? TestKey.Options("a") : null };
        config = config with { ColdStorage = config.ColdStorage! with { After = TimeSpan.FromHours(1) } };
        ShardForgeCluster first = await OpenAsync(config, environment);
        await first.FillAsync(Keys);
        await first.CompactAsync();
        if (work != ColdWork.Upload)
            await first.AgeAsync(time, store);

        int left = step;
        TaskCompletionSource crashed = new(TaskCreationOptions.RunContinuationsAsynchronously);
        files.BeforeOperation = operation =>
        {
            if (operation.Kind is not (FileOperationKind.Read or FileOperationKind.Look or FileOperationKind.Open)
                && !operation.Path.Contains($"{Path.DirectorySeparatorChar}log", StringComparison.Ordinal))
                Count();
        };
        mortal.Step = request =>
        {
            if (request is not ("read" or "list"))
                Count();
            if (Volatile.Read(ref left) <= 0)
                throw new IOException("The process has ended.");
        };
        using CancellationTokenSource end = new();
        Task working = WorkAsync(work, first, time, store, end.Token);
        bool hasCrashed = await Task.WhenAny(crashed.Task, working) == crashed.Task || Volatile.Read(ref left) <= 0;
        Volatile.Write(ref left, 0);
        files.PowerOff();
        await end.CancelAsync();
        await first.Node.KillAsync();
        await working.ConfigureAwait(hasCrashed ? ConfigureAwaitOptions.SuppressThrowing : ConfigureAwaitOptions.None);
        files.BeforeOperation = null;
        if ((seed + step) % 2 == 0)
            files.EndProcess();
        else
            files.PowerOn(seed + step);

        config = config with { ColdStorage = config.ColdStorage with { Store = store } };
        await using ShardForgeCluster db = await OpenAsync(config, environment);
        await db.CheckAsync(Keys);
        await db.AgeAsync(time, store);
        Assert.That(await store.NamesAsync(), Has.One.Contain("/owner-"), $"step {step}");
        await db.CheckAsync(Keys);
        return hasCrashed;

        void Count()
        {
            if (Interlocked.Decrement(ref left) != 0)
                return;
            files.PowerOff();
            crashed.SetResult();
        }
    }

    private static async Task WorkAsync(ColdWork work, ShardForgeCluster db, SkippingTime time, FlakyStore store, CancellationToken token)
    {
        if (work == ColdWork.Split)
        {
            await db.SplitShardAsync(db.GetStatus().Shards[0].ShardId, token);
        }
        else if (work == ColdWork.Deletion)
        {
            await db.PutAsync(KeyOf(1), ValueOf(1), cancellationToken: token);
            await db.CompactAsync();
        }

        await db.AgeAsync(time, store, token);
    }
}
