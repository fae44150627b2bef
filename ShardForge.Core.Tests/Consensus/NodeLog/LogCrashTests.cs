using CsCheck;
using NUnit.Framework;
using ShardForge.Consensus.NodeLog;
using ShardForge.Testing;

namespace ShardForge.Tests.Consensus.NodeLog;

/// <summary>Injects a crash or a disk failure at every file operation, and checks long random runs against a model.</summary>
[TestFixture(false)]
[TestFixture(true)]
public sealed class LogCrashTests(bool isEncrypted)
{
    private static readonly NodeLogOptions s_small = new()
    {
        SegmentBytes = 64 * 1024,
        FragmentBytes = 4 * 1024,
        LargeBytesPerBatch = 8 * 1024,
        CacheBytesMax = 2_000,
        RetainedBytesMax = 128 * 1024,
    };

    [Category("Slow")]
    [Test]
    public async Task A_power_cut_at_any_operation_loses_nothing_acknowledged_and_changes_no_vote([Values(1, 2, 3)] int seed)
    {
        const int steps = 60;
        long operations = await RunAsync(seed, steps, failAt: long.MaxValue, FileFault.PowerOff);
        // Cut the power at the operations of the first run. Each cut loses different data.
        for (long n = seed % 3; n <= operations; n += 3)
            await RunAsync(seed, steps, n + 1, FileFault.PowerOff);
    }

    [Category("Slow")]
    [Test]
    public async Task A_failure_of_any_operation_stops_the_log_or_is_harmless([Values] bool cutsPower)
    {
        const int steps = 60;
        long operations = await RunAsync(4, steps, failAt: long.MaxValue, FileFault.Error);
        for (long n = 1; n <= operations; n += 2)
            await RunAsync(4, steps, n, n % 4 == 0 ? FileFault.Denied : FileFault.Error, cutsPower);
    }

    [Category("Slow")]
    [Test]
    public void Random_calls_reopens_and_crashes_agree_with_the_model()
    {
        Gen.Int[0, 1_000_000].Sample(seed =>
        {
            using LogRun run = new(seed, new(s_small, isEncrypted: isEncrypted), replicas: 6);
            run.RunAsync(rounds: 6, stepsPerRound: 40).GetAwaiter().GetResult();
        }, iter: 25, threads: 1);
    }

    [Test]
    public async Task A_segment_whose_creator_was_killed_before_the_fsync_of_its_name_survives_a_power_cut([Range(1, 6)] int seed)
    {
        await using LogFixture fixture = new(s_small, isEncrypted: isEncrypted);
        IReplicaLog log = await fixture.CreateAsync(1);
        fixture.Files.FailWhen(static operation => operation.Kind == FileOperationKind.FlushDirectory);
        await Assert.CatchAsync<IOException>(async () =>
        {
            for (int i = 0; i < 100; i++)
                await AppendAsync();
        });
        fixture.Files.FailNothing();
        await fixture.KillAndReopenAsync();

        // These entries reach the second segment, but not so far that a third is prepared.
        log = fixture.Replica(1);
        while (fixture.Log.DurablePosition < s_small.SegmentBytes + 4_096)
            await AppendAsync();
        LogIndex acknowledged = log.LastIndex;
        await fixture.CutPowerAndReopenAsync(seed);
        Assert.That(fixture.Replica(1).LastIndex, Is.EqualTo(acknowledged));

        async Task AppendAsync() => await log.AppendAsync(log.LastIndex.Next, LogFixture.Entries((0, 1)), default, default);
    }

    /// <summary>On Windows a deleted file may reappear, including the end file of a cleanly closed log.</summary>
    [Category("Slow")]
    [Test]
    public async Task Power_cuts_lose_nothing_on_any_platform([Values("Linux", "MacOS", "Windows")] string platform)
    {
        for (int seed = 1; seed <= 40; seed++)
        {
            FaultyFileSystem files = new() { Platform = Enum.Parse<SimulatedPlatform>(platform) };
            files.CreateDirectory("/data");
            files.FlushDirectory("/");
            using LogRun run = new(seed, new(s_small, files, isEncrypted), replicas: 3);
            await run.RunAsync(rounds: 5, stepsPerRound: 12);
        }
    }

    // Runs the script until an operation fails, checks the recovered log, continues, and cuts the power once more.
    private async Task<long> RunAsync(int seed, int steps, long failAt, FileFault fault, bool cutsPower = true)
    {
        LogFixture fixture = new(s_small, isEncrypted: isEncrypted);
        LogScript script = new(seed, replicaCount: 3, largeBytes: 20_000);
        if (failAt != long.MaxValue)
            fixture.Files.FailAt(failAt, fault);
        long before = fixture.Files.OperationCount;
        try
        {
            for (int i = 0; i < steps; i++)
                await script.StepAsync(fixture.Log);
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException && failAt != long.MaxValue)
        {
            Assert.That(fixture.Log.Failure, Is.Not.Null);
        }

        long operations = fixture.Files.OperationCount - before;
        for (int round = 0; round < 2; round++)
        {
            if (cutsPower)
            {
                await fixture.CutPowerAndReopenAsync((int)failAt + round);
            }
            else
            {
                fixture.Files.FailNothing();
                await fixture.KillAndReopenAsync();
            }

            Assert.That(
                script.Check(fixture.Log), Is.Null,
                $"seed {seed}, operation {failAt} {fault}, round {round}, calls: {string.Join("; ", script.Calls)}");
            for (int i = 0; i < 5; i++)
                await script.StepAsync(fixture.Log);
        }

        await fixture.ReopenAsync();
        Assert.That(script.Check(fixture.Log), Is.Null, $"seed {seed}, operation {failAt} {fault}, at the end");
        await fixture.DisposeAsync();
        return operations;
    }

    private sealed class LogRun(int seed, LogFixture fixture, ulong replicas) : IDisposable
    {
        private readonly LogFixture _fixture = fixture;
        private readonly LogScript _script = new(seed, replicas, largeBytes: 30_000);
        private readonly Random _random = new(seed);

        public async Task RunAsync(int rounds, int stepsPerRound)
        {
            for (int round = 0; round < rounds; round++)
            {
                for (int i = 0; i < stepsPerRound; i++)
                    await _script.StepAsync(_fixture.Log);
                switch (_random.Next(3))
                {
                    case 0:
                        await _fixture.ReopenAsync();
                        break;
                    case 1:
                        await _fixture.KillAndReopenAsync();
                        break;
                    default:
                        await _fixture.CutPowerAndReopenAsync(_random.Next());
                        break;
                }

                if (_script.Check(_fixture.Log) is { } wrong)
                    throw new AssertionException($"seed {seed}, round {round}: {wrong}");
            }
        }

        public void Dispose() => _fixture.DisposeAsync().AsTask().GetAwaiter().GetResult();
    }
}
