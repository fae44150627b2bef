using ShardForge.Backup;
using ShardForge.Backup.Produce;
using ShardForge.Backup.Restore;
using ShardForge.Backup.Runs;
using ShardForge.Mvcc;
using ShardForge.Replication.Protocol;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Transactions;
using static ShardForge.Tests.Backup.WrittenChain;

namespace ShardForge.Tests.Backup;

/// <summary>Tests where a backup and a restore go on after a shard has failed, and when they give up.</summary>
[Category("Slow")]
public sealed class ShardRetryTests
{
    [Test]
    public async Task A_backup_goes_on_right_after_its_last_key_however_often_the_shard_fails_between_two_keys()
    {
        byte[][] keys = [.. Enumerable.Range(1, 8).Select(static length => new byte[length])];
        await using StubShards shards = OneShard();
        int failed = 0;
        shards.Answer = call =>
        {
            if (call.Request is not ScanRequest scan || NamespaceKey.IsReserved(scan.Range.Start.Span))
                return null;
            int next = Array.FindIndex(keys, key => scan.Range.Contains(key));
            if (next > Volatile.Read(ref failed))
            {
                Volatile.Write(ref failed, next);
                throw new ShardUnavailableException("The shard has no leader.");
            }

            byte[] version = new StoredVersion { Commit = new(1) }.Encode("v"u8);
            return next < 0 ? null : StubShards.Status(ShardStatus.Ok) with { Entries = [new(keys[next], version)], HasMore = true };
        };
        WrittenChain chain = new();
        BackupOptions options = new() { Chain = "c", TableBytesMax = 1, BytesPerSecond = 0 };
        await FinishAsync(shards, new BackupJob(shards.Client, chain, options, new BackupSource(Ours, "", 1)).RunAsync(default));
        PlanReader reader = await new PlanSearch(await chain.ReadAsync(), KeyRange.All, null).FindNewestAsync(default);
        List<byte[]> saved = [];
        await foreach (FetchedTable table in reader.FetchAsync(reader.Tables, default))
            saved.AddRange(table.Rows().Select(static row => row.Key));
        Assert.That(saved, Is.EqualTo(keys));
    }

    [Test]
    public async Task A_lasting_outage_fails_a_backup_and_leaves_none_listed()
    {
        await using StubShards shards = OneShard();
        TaskCompletionSource scanned = new(TaskCreationOptions.RunContinuationsAsynchronously);
        shards.Answer = call =>
        {
            if (call.Request is not ScanRequest)
                return null;
            scanned.TrySetResult();
            throw new ShardUnavailableException("No leader.");
        };
        WrittenChain chain = new();
        BackupJob job = new(shards.Client, chain, new BackupOptions { Chain = "c" }, new BackupSource(Ours, "", 1));
        Task running = job.RunAsync(default);
        await scanned.Task.WaitAsync(StubShards.Limit);
        await Assert.ThatAsync(() => FinishAsync(shards, running), Throws.TypeOf<ShardUnavailableException>());
        Assert.That(await chain.ListedAsync(), Is.Empty);
    }

    [Test]
    public async Task A_restore_repeats_its_writes_after_an_unknown_outcome_or_an_overload_but_not_for_ever([Values] bool isOverload)
    {
        await using StubShards shards = OneShard();
        int failures = 2;
        shards.Answer = call => call.Request is not WriteRequest || Interlocked.Decrement(ref failures) < 0 ? null
            : isOverload ? throw new OverloadedException("Busy.") : throw new OutcomeUnknownException("No answer.");
        RestoreWriter writer = new(shards.Context, new RestoreScope(KeyRange.All, []), new ProgressReport(null), keysExpected: null);
        await FinishAsync(shards, writer.WriteAsync([Row("a", Hour(0))], default));
        Assert.That(shards.Sent<WriteRequest>(), Has.Count.EqualTo(3));

        failures = int.MaxValue;
        await Assert.ThatAsync(
            () => FinishAsync(shards, writer.WriteAsync([Row("b", Hour(0))], default)), Throws.InstanceOf<ShardForgeException>());
    }

    private static async Task FinishAsync(StubShards shards, Task running)
    {
        await TestData.UntilAsync(() =>
        {
            shards.Time.Advance(TimeSpan.FromMilliseconds(500));
            return running.IsCompleted;
        }, StubShards.Limit, "the call ends");
        await running;
    }

    private static StubShards OneShard() =>
        new() { Current = new(1, PartitionRule.WholeKey, [new(new(1), new(0, 0xFFFF), default, ["n1"])]) };
}
