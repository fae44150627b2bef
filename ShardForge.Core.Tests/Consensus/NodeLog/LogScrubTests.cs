using ShardForge.Common;
using ShardForge.Consensus;
using ShardForge.Consensus.NodeLog;

namespace ShardForge.Tests.Consensus.NodeLog;

/// <summary>Tests how corruption is found in a log that is in use.</summary>
internal sealed class LogScrubTests
{
    private const int SegmentBytes = 64 * 1024;

    [Test]
    public async Task A_scrub_names_any_durable_batch_that_is_corrupt_and_ignores_those_after_the_durable_position()
    {
        await using LogFixture fixture = new();
        IReplicaLog log = await fixture.CreateAsync(1);
        List<long> ends = [fixture.Log.DurablePosition];
        for (int index = 1; index <= 20; index++)
        {
            await log.AppendAsync(new(index), LogFixture.Entries((1, 7)), default);
            ends.Add(fixture.Log.DurablePosition);
        }

        await fixture.Log.KillAsync();
        Assert.That(ends[^1], Is.GreaterThan(SegmentBytes));
        for (int batch = 0; batch < ends.Count; batch++)
        {
            long start = ends[batch] - LogFormat.BlockBytes, offset = start % SegmentBytes;
            string path = SegmentPath(fixture, (int)(start / SegmentBytes));
            fixture.Flip(path, offset + LogFormat.PromiseBytes + LogFormat.RecordHeaderBytes);

            Assert.That(
                () => LogScrub.Run(fixture.Files, LogFixture.Directory, ends[^1], static _ => { }),
                Throws.InstanceOf<CorruptionException>().With.Message.Contains(Path.GetFileName(path)),
                $"batch {batch}");
            LogScrub.Run(fixture.Files, LogFixture.Directory, batch == 0 ? 0 : ends[batch - 1], static _ => { });
            fixture.Flip(path, offset + LogFormat.PromiseBytes + LogFormat.RecordHeaderBytes);
        }
    }

    [Test]
    public async Task R36_A_read_detects_corruption_in_any_fragment_and_still_reads_the_neighbours()
    {
        await using LogFixture fixture = new(new() { SegmentBytes = SegmentBytes, FragmentBytes = 2_048, LargeBytesPerBatch = 2_048 });
        IReplicaLog log = await fixture.CreateAsync(1);
        ReplicaLogEntry[] entries =
        [
            .. LogFixture.Entries((1, 7)), new(new(1), RaftEntryKind.Command, Enumerable.Repeat((byte)0xEE, 9_000).ToArray()),
            .. LogFixture.Entries((1, 9)),
        ];
        await log.AppendAsync(new(1), entries, default);
        log.EvictPayloads(new(3));
        string path = SegmentPath(fixture, 0);
        byte[] stored = fixture.ReadAll(path);
        int[] places = [.. Enumerable.Range(0, 15).Select(static block => (block * LogFormat.BlockBytes) + 500)
            .Where(at => stored[at] == 0xEE)];
        Assert.That(places, Has.Length.EqualTo(5));

        foreach (int at in places)
        {
            fixture.Flip(path, at);
            Assert.That(() => log.Read(new(1), new(3), long.MaxValue), Throws.InstanceOf<CorruptionException>());
            LogFixture.AssertPayload(log, 1, [7]);
            LogFixture.AssertPayload(log, 3, [9]);
            fixture.Flip(path, at);
        }

        Assert.That(LogFixture.Describe(log), Is.EqualTo("1:7 1:238 1:9"));
    }

    [Test]
    public async Task A_read_that_found_corruption_does_not_keep_the_segment_from_being_freed()
    {
        await using LogFixture fixture = new();
        IReplicaLog log = await fixture.CreateAsync(1);
        await log.AppendAsync(new(1), LogFixture.Entries((1, 7)), default);
        log.EvictPayloads(new(1));
        fixture.Flip(SegmentPath(fixture, 0), fixture.Log.DurablePosition - LogFormat.BlockBytes + LogFormat.PromiseBytes + 20);
        Assert.That(() => log.Read(new(1), new(1), long.MaxValue), Throws.InstanceOf<CorruptionException>());

        log.Compact(new(1));
        await LongRecordTests.RenewAsync(fixture);

        await fixture.CutPowerAndReopenAsync(1);
        Assert.That(fixture.Replica(1).CompactedIndex.Value, Is.EqualTo(1));
    }

    private static string SegmentPath(LogFixture fixture, int position) =>
        fixture.Files.ListFiles(LogFixture.Directory).Where(LogSegmentStore.IsSegment).Order(StringComparer.Ordinal).ElementAt(position);
}
