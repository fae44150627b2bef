using ShardForge.Backup;
using ShardForge.Backup.Produce;
using ShardForge.Backup.Restore;
using ShardForge.Backup.Runs;
using ShardForge.Replication.Protocol;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Transactions;
using static ShardForge.Tests.Backup.WrittenChain;

namespace ShardForge.Tests.Backup;

/// <summary>Tests how a backup and a restore wait for a shard that is slow or unavailable.</summary>
public sealed class SlowShardTests
{
    [Test]
    public async Task A_restore_reads_only_a_bounded_number_of_rows_ahead_of_the_acknowledged_ones()
    {
        await using StubShards shards = OneShard();
        StubShards.HeldStep held = shards.Hold(static call => call.Request is WriteRequest);
        RestoreWriter writer = WriterOf(shards);
        Task writing = writer.WriteAsync(Rows(20_500), default);
        await held.Reached;
        await StubShards.AssertWaitsAsync(writing);
        Assert.That(writer.Keys, Is.LessThan(20_000));
        held.Open();
        await writing.WaitAsync(StubShards.Limit);
        Assert.That(shards.Sent<WriteRequest>().Sum(static write => write.Writes.Length), Is.EqualTo(20_500));
    }

    [Test]
    public async Task A_restore_that_cannot_read_on_fails_only_after_its_writes_have_ended()
    {
        await using StubShards shards = OneShard();
        StubShards.HeldStep held = shards.Hold(static call => call.Request is WriteRequest);
        Task writing = WriterOf(shards).WriteAsync(
            Rows(1_500).Select(static (row, at) => at < 1_499 ? row : throw new InvalidDataException()), default);
        await held.Reached;
        await StubShards.AssertWaitsAsync(writing);
        held.Open();
        await Assert.ThatAsync(() => writing.WaitAsync(StubShards.Limit), Throws.TypeOf<InvalidDataException>());
    }

    [Test]
    public async Task A_restore_writes_its_rows_again_after_a_pause_and_counts_them_once()
    {
        await using StubShards shards = OneShard();
        RestoreWriter writer = WriterOf(shards);
        await writer.WriteAsync(Rows(2), default);
        await FailOnceAsync<WriteRequest>(shards, () => writer.WriteAsync(Rows(3), default));
        Assert.That(shards.Sent<WriteRequest>().Select(static write => write.Writes.Length), Is.EqualTo([2, 3, 3]));
        Assert.That((writer.Keys, writer.Bytes), Is.EqualTo((5L, 30L)));
    }

    [Test]
    public async Task A_backup_reads_an_unavailable_shard_again_after_a_pause()
    {
        await using StubShards shards = OneShard();
        WrittenChain chain = new();
        BackupJob job = new(shards.Client, chain, new BackupOptions { Chain = "c" }, new BackupSource(Ours, "", 1));
        await FailOnceAsync<ScanRequest>(shards, () => job.RunAsync(default));
        Assert.That(shards.Sent<ScanRequest>()[1].Range, Is.EqualTo(shards.Sent<ScanRequest>()[0].Range));
        Assert.That(await chain.ListedAsync(), Has.Length.EqualTo(1));
    }

    private static async Task FailOnceAsync<TRequest>(StubShards shards, Func<Task> call)
    {
        int requests = 0;
        shards.Answer = each => each.Request is TRequest && Interlocked.Increment(ref requests) == 1
            ? throw new ShardUnavailableException("The shard has no leader.") : null;
        Task running = call();
        await TestData.UntilAsync(() => Volatile.Read(ref requests) > 0 || running.IsCompleted, StubShards.Limit, "the first request");
        await Task.Delay(30);
        Assert.That((Volatile.Read(ref requests), running.IsCompleted), Is.EqualTo((1, false)), $"{running.Exception}");
        await TestData.UntilAsync(() =>
        {
            shards.Time.Advance(TimeSpan.FromMilliseconds(100));
            return Volatile.Read(ref requests) > 1;
        }, StubShards.Limit, "the second request");
        await running.WaitAsync(StubShards.Limit);
    }

    private static StubShards OneShard() =>
        new() { Current = new(1, PartitionRule.WholeKey, [new(new(1), new(0, 0xFFFF), default, ["n1"])]) };

    private static RestoreWriter WriterOf(StubShards shards) =>
        new(shards.Context, new RestoreScope(KeyRange.All, []), new ProgressReport(null), keysExpected: null);

    private static IEnumerable<VersionRow> Rows(int count) => Enumerable.Range(0, count).Select(static i => Row($"{i:D5}", Hour(0)));
}
