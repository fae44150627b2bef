using System.Buffers;
using ShardForge.Backup;
using ShardForge.Metadata.History;
using ShardForge.Mvcc;
using ShardForge.Replication;
using ShardForge.Replication.Apply;
using ShardForge.Replication.Upkeep;
using ShardForge.Storage;
using ShardForge.Tests.Cluster;
using ShardForge.Transactions.History;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Backup;

/// <summary>Held history stays on every replica, even if a higher history limit was already in flight (R54-R56).</summary>
[Parallelizable(ParallelScope.All)]
public sealed class HoldTests
{
    [Test]
    public void R54_A_limit_computed_from_an_older_hold_list_is_ignored_at_apply()
    {
        Timestamp limit = new(10);
        HeldHistory held = default(HeldHistory).After(new HeldHistory(3, default), wanted: default, ref limit);
        Assert.That((held.Number, limit), Is.EqualTo((3UL, new Timestamp(10))), "confirmed");
        held = held.After(default, new Timestamp(50), ref limit);
        held = held.After(new HeldHistory(2, new Timestamp(50)), new Timestamp(50), ref limit);
        Assert.That(limit, Is.EqualTo(new Timestamp(10)), "what was computed before the confirmation came too late");
        held = held.After(new HeldHistory(3, new Timestamp(20)), new Timestamp(50), ref limit);
        Assert.That((limit, held.TombstoneLimitAt(limit)), Is.EqualTo((new Timestamp(50), new Timestamp(20))));
    }

    [Category("Slow")]
    [Test]
    public async Task R54_R56_Held_history_is_readable_and_an_expired_hold_is_not_renewed()
    {
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(
            new ShardForgeConfig { Durable = false, ShardCount = 2, HistoryWindow = TimeSpan.FromSeconds(1) });
        HistoryHolds holds = new(db.Node.Client);
        await db.PutAsync("k", "1");
        HistoryHold hold = await holds.TakeAsync("test", at: null, "a test", TimeSpan.FromMinutes(1), CancellationToken.None);
        await db.PutAsync("k", "2");
        Timestamp later = await db.Node.Client.TakeTimestampAsync(CancellationToken.None);
        await Task.Delay(TimeSpan.FromSeconds(3));
        Assert.That(Text(await db.GetAsync("k", new ReadOptions { AtTimestamp = hold.At })), Is.EqualTo("1"), "three windows later");

        hold = (await holds.RenewAsync(hold, TimeSpan.FromMilliseconds(1), CancellationToken.None))!;
        await UntilAsync(
            () => Array.TrueForAll([.. db.Node.Replicas], shard => shard.HistoryLimit > later), "history goes once nobody holds it");
        Assert.That(await holds.RenewAsync(hold, TimeSpan.FromMinutes(1), CancellationToken.None), Is.Null);
        await Assert.ThrowsAsync<HistoryGoneException>(async () => await db.GetAsync("k", new ReadOptions { AtTimestamp = hold.At }));
        await Assert.ThrowsAsync<HistoryGoneException>(
            () => holds.TakeAsync("test", hold.At, "a test", TimeSpan.FromMinutes(1), CancellationToken.None));
    }

    [Test]
    public void R55_An_expired_value_is_retained_as_long_as_tombstones_are()
    {
        // The last backup, at 50, contains k. Its replacement from 100 expired at 200. If that version left no tombstone, a restore would
        // bring k back.
        Timestamp commit = new(100), expiry = new(200), limit = new(300);
        byte[] key = new byte[MvccKey.BytesMax(1)], value = new byte[VersionHeader.BytesMax];
        int keyBytes = MvccKey.WriteVersion(key, "k"u8, commit);
        int valueBytes = new VersionHeader { Expiry = expiry }.Write(value);
        foreach ((ulong deletesLimit, CompactionVerdict verdict) in new[]
            { (50UL, CompactionVerdict.Keep), (100UL, CompactionVerdict.DropUnique) })
        {
            byte[] state = new byte[ReplicaStateRecord.Bytes], held = new byte[HeldHistory.Bytes];
            new ReplicaStateRecord(default, default, limit, default).Write(state);
            new HeldHistory(1, new Timestamp(deletesLimit)).Write(held);
            CompactionScope scope = new((asked, target) =>
            {
                byte[]? found = asked.SequenceEqual(ReplicaStateRecord.Key) ? state : asked.SequenceEqual(HeldHistory.Key) ? held : null;
                target.Write(found);
                return found is not null;
            });
            VersionFilter filter = new(new ShardId(1), new ShardShape(new Epoch(1), SlotRange.All, PartitionRule.WholeKey));
            Assert.That(
                filter.Begin(scope)!.Decide(key.AsSpan(0, keyBytes), value.AsSpan(0, valueBytes), isBottom: true), Is.EqualTo(verdict));
        }
    }

    [Category("Slow")]
    [TestCase("lsm")]
    [TestCase("memory")]
    public async Task R55_An_incremental_backup_long_after_the_last_one_still_includes_deletes(string engine)
    {
        using TempFolder folder = new();
        FolderObjectStore store = new(folder);
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig
        {
            Durable = false,
            ShardCount = 2,
            HistoryWindow = TimeSpan.FromSeconds(1),
            StorageEngine = engine == "lsm" ? StorageEngines.Lsm() : StorageEngines.InMemory(),
        });
        for (int i = 0; i < 100; i++)
            await db.PutAsync($"k{i:D2}", "1");
        Assert.That((await db.BackupAsync(store, new BackupOptions { Chain = "c" })).IsFull);
        for (int i = 0; i < 50; i++)
            await db.DeleteAsync($"k{i:D2}");
        Timestamp deleted = await db.Node.Client.TakeTimestampAsync(CancellationToken.None);
        await UntilAsync(
            () => Array.TrueForAll([.. db.Node.Replicas], shard => shard.HistoryLimit > deleted), "history has passed the deletes");
        foreach (ShardReplica shard in db.Node.Replicas)
            await shard.CompactAsync(default, CancellationToken.None);
        await Task.Delay(TimeSpan.FromSeconds(1));

        BackupInfo second = await db.BackupAsync(store, new BackupOptions { Chain = "c" });
        Assert.That((second.IsFull, second.Keys), Is.EqualTo((false, 50L)));
        await using ShardForgeCluster target = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await target.RestoreAsync(store, new RestoreOptions { Chain = "c" });
        Assert.That(await target.ScanStringsAsync().CountAsync(), Is.EqualTo(50));
    }
}
