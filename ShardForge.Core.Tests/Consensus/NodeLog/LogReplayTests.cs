using ShardForge.Common;
using ShardForge.Consensus;
using ShardForge.Consensus.NodeLog;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;
using Log = ShardForge.Consensus.NodeLog.NodeLog;
using Record = (ShardForge.Consensus.NodeLog.LogRecordKind Kind, byte[] Body);

namespace ShardForge.Tests.Consensus.NodeLog;

/// <summary>Recovers hand-made logs whose checksums are right, so that only the meaning of the records decides (R29, R30, R42).</summary>
public sealed class LogReplayTests
{
    private const string Folder = LogFixture.Directory;
    private const int Block = LogFormat.BlockBytes, SegmentBytes = 16 * Block;

    private static readonly Guid s_id = new("00112233-4455-6677-8899-aabbccddeeff");
    private static readonly Record s_created = (LogRecordKind.ReplicaCreated, LogBody.ReplicaCreated([1], [2]));

    [Test]
    public void Records_that_contradict_each_other_are_corruption()
    {
        (string Reason, Record[] Records)[] cases =
        [
            ("no record of its state", [Vote(2, 1)]),
            ("is missing", [Entry(2, 1), State(1, 0, last: 2, compacted: 0)]),
            ("is missing", [State(1, 0, last: 2, compacted: 0), Copy(1, 1)]),
            ("above the replica's term", [s_created, Entry(1, 2)]),
            ("follows 1", [s_created, Entry(1, 1), Entry(3, 1)]),
            ("follows 1", [s_created, Entry(1, 1), Entry(1, 1)]),
            ("rewritten with term", [s_created, Vote(2, 0), Entry(1, 1), Copy(1, 2)]),
            ("rewritten after the end", [s_created, Entry(1, 1), Copy(2, 1)]),
            ("voted for", [s_created, Vote(2, 5), Vote(2, 0), Vote(2, 6)]),
            ("voted for", [Vote(2, 5), State(2, 6, last: 0, compacted: 0)]),
            ("below its compaction mark", [s_created, Entry(1, 1), Entry(2, 1), Mark(2, 1), Cut(1)]),
            ("created twice", [s_created, s_created]),
            ("created twice", [Entry(1, 1), s_created]),
            ("carried with last index", [s_created, Entry(1, 1), State(1, 0, last: 0, compacted: 0)]),
            ("removed before", [s_created, (LogRecordKind.ReplicaRemoved, []), Vote(2, 0)]),
            ("does not follow", [s_created, Part(40, 20, 20)]),
            ("does not follow", [Entry(1, 1), Part(40, 20, 20)]),
            ("does not follow", [s_created, Part(40, 0, 10), Part(40, 20, 20)]),
            ("does not follow", [s_created, Part(40, 0, 20), Part(41, 20, 20)]),
            ("does not follow", [s_created, Part(40, 0, 20), Part(40, 20, 20, LogRecordKind.RewrittenEntry)]),
            ("does not follow", [s_created, Part(40, 0, 20), Vote(2, 0), Part(40, 20, 20)]),
            ("cannot be read", [s_created, Part(40, 0, 41)]),
            ("cannot be read", [s_created, Part(40, -1, 10)]),
            ("cannot be read", [s_created, Part(40, 0, 0)]),
            ("invalid size", [(LogRecordKind.RemovedIds, new byte[12])]),
        ];
        for (int i = 0; i < cases.Length; i++)
            AssertRefused<CorruptionException>(Build(cases[i].Records), cases[i].Reason, $"case {i}");
    }

    [Test]
    public void A_record_of_a_wrong_size_is_corruption_and_one_of_an_unknown_kind_is_a_newer_format()
    {
        Record[] records =
        [
            (LogRecordKind.Entry, new byte[16]), (LogRecordKind.HardState, new byte[15]), (LogRecordKind.HardState, new byte[17]),
            (LogRecordKind.Truncation, new byte[9]), (LogRecordKind.CompactionMark, new byte[15]),
            (LogRecordKind.ReplicaCreated, new byte[3]), (LogRecordKind.ReplicaCreated, [2, 0, 0, 0, 1]),
            (LogRecordKind.Generation, new byte[24]), (LogRecordKind.Generation, [.. new byte[24], 2]),
            (LogRecordKind.CarriedState, new byte[51]), (LogRecordKind.CarriedState, [.. new byte[48], 1, 0, 0, 0]),
        ];
        foreach (Record record in records)
            AssertRefused<CorruptionException>(Build(s_created, record), $"a record of kind {record.Kind} of replica");
        AssertRefused<ConfigurationException>(Build(s_created, ((LogRecordKind)200, [])), "does not know");
    }

    [Test]
    public async Task R30_a_log_that_starts_in_the_middle_of_a_replica_s_life_recovers_its_newest_state()
    {
        (string Expected, Record[] Records)[] cases =
        [
            ("3/5 0@0 g1 ", [s_created, Vote(3, 5), Vote(2, 6), Vote(3, 0)]),
            ("4/0 0@0 g1 ", [s_created, Vote(3, 5), Vote(4, 0)]),
            ("1/0 2@1 g1 1:3", [s_created, Entry(1, 1), Entry(2, 1), Entry(3, 1), Mark(2, 1), Mark(1, 1), Copy(1, 1)]),
            ("2/7 1@1 g4 1:2 2:3", [Part(40, 20, 20), Copy(2, 1), Copy(3, 2), State(2, 7, last: 3, compacted: 1, generation: 4)]),
            ("2/0 1@1 g1 1:2 2:3", [Mark(1, 1), Entry(3, 2), State(2, 0, last: 3, compacted: 1), Copy(2, 1)]),
            ("2/0 0@1 g1 1:1 2:2", [Entry(2, 1), Entry(3, 1), Cut(1), Entry(2, 2), Copy(1, 1), State(2, 0, last: 2, compacted: 0)]),
            ("1/0 1@1 g2 1:2 1:3", [Snapshot(1, 1, keepsTail: true), Entry(3, 1), Copy(2, 1), State(1, 0, last: 3, compacted: 1)]),
            ("2/0 1@2 g2 2:2", [s_created, Vote(2, 0), Entry(1, 1), Entry(2, 1), Snapshot(1, 2, keepsTail: false), Entry(2, 2)]),
        ];
        foreach ((string expected, Record[] records) in cases)
        {
            await using Log log = Log.Open(Build(records), Folder);
            IReplicaLog found = log.Replicas.Single();
            Assert.That(
                $"{found.Term.Value}/{found.VotedFor.Value} {found.CompactedIndex.Value}@{found.CompactedTerm.Value} g{found.Generation} "
                + LogFixture.Describe(found), Is.EqualTo(expected));
        }
    }

    [Test]
    public void A_segment_that_does_not_continue_the_one_before_is_corruption()
    {
        LogSegmentHeader next = Header(2);
        (string Reason, LogSegmentHeader Header)[] cases =
        [
            ("1 are missing", next with { Number = 3 }), ("does not continue", next with { LogId = Guid.Empty }),
            ("does not continue", next with { StartPosition = SegmentBytes + Block }), ("invalid values", next with { Bytes = Block }),
            ("invalid values", next with { StartPosition = -1 }), ("invalid values", next with { BatchBytesMax = Block - 1 }),
        ];
        foreach ((string reason, LogSegmentHeader header) in cases)
        {
            FaultyFileSystem files = Build(s_created);
            AddSegment(files, header);
            AssertRefused<CorruptionException>(files, reason);
        }

        FaultyFileSystem renamed = Build(s_created), shortened = Build(s_created);
        renamed.Rename(PathOf(1), PathOf(2));
        AssertRefused<CorruptionException>(renamed, "has number 1");
        using (IFile file = shortened.Open(PathOf(1), FileOpenMode.ReadWrite))
            file.SetLength(SegmentBytes - Block);
        AssertRefused<CorruptionException>(shortened, "the file ends here");
    }

    [Test]
    public void R29_a_batch_must_name_the_end_of_the_one_before_and_a_promise_in_any_later_block_reveals_a_lost_one()
    {
        FaultyFileSystem files = Build(s_created);
        WriteBatch(files, new(1, 2 * Block), durable: new(1, Block));
        AssertRefused<CorruptionException>(files, "expects the log before it");

        foreach (LogPosition later in (LogPosition[])[new(1, SegmentBytes - Block), new(2, 9 * Block), new(3, Block)])
        {
            files = Build(s_created);
            AddSegment(files, Header(2));
            AddSegment(files, Header(3));
            WriteBatch(files, later, durable: new(1, 3 * Block));
            AssertRefused<CorruptionException>(files, "promises that it was durable", later.ToString());
        }
    }

    [Test]
    public void R31_an_end_file_of_another_log_or_without_segments_is_corruption()
    {
        FaultyFileSystem files = Build(s_created);
        LogEndFile.Write(files, Folder, Guid.Empty, new(1, 2 * Block));
        AssertRefused<CorruptionException>(files, "belongs to log");
        files.Delete(PathOf(1));
        AssertRefused<CorruptionException>(files, "no segment");
    }

    [TestCase("end")]
    [TestCase("0000000000000001.seg")]
    public void R42_a_log_file_of_a_newer_version_is_refused(string name)
    {
        FaultyFileSystem files = Build(s_created);
        LogEndFile.Write(files, Folder, s_id, new(1, 2 * Block));
        using (IFile file = files.Open(Path.Combine(Folder, name), FileOpenMode.ReadWrite))
        {
            byte[] head = new byte[Math.Min(file.Length, 60)];
            file.Read(head, 0);
            head[8] = 2;
            BitConverter.TryWriteBytes(head.AsSpan(12), Crc32C.Append(Crc32C.Compute(head.AsSpan(0, 12)), head.AsSpan(16)));
            file.Write(head, 0);
        }

        AssertRefused<ConfigurationException>(files, "format 2");
    }

    [Test]
    public async Task R29_the_repair_durably_zeroes_torn_batches_frees_spare_segments_and_warns_only_after_a_crash([Values] bool wasClosed)
    {
        FaultyFileSystem files = Build(s_created);
        for (int number = 2; number <= 4; number++)
            AddSegment(files, Header(number));
        DurableFile.Write(files, Folder + "/0000000000000005.new", [1]);
        foreach (int number in (int[])[1, 2])
        {
            using IFile file = files.Open(PathOf(number), FileOpenMode.ReadWrite);
            file.Write([1], SegmentBytes - 1);
            file.Flush();
        }

        if (wasClosed)
            LogEndFile.Write(files, Folder, s_id, new(1, 2 * Block));
        using TestLog lines = new();
        files.KeepsLog = true;

        await Log.Open(files, Folder, new() { Logger = lines.CreateLogger("log") }).KillAsync();

        Assert.That(lines.With("torn tail"), Has.Count.EqualTo(wasClosed ? 0 : 1));
        Assert.That(files.ListFiles(Folder).Where(Path.HasExtension).Select(Path.GetExtension), Is.EqualTo([".seg", ".seg"]));
        Assert.That(files.TakeLog(), Does.Contain("flush 0000000000000001.seg").And.Contain("flush 0000000000000002.seg"));
        foreach (int number in (int[])[1, 2])
        {
            using IFile file = files.Open(PathOf(number), FileOpenMode.Read);
            byte[] last = [9];
            file.Read(last, SegmentBytes - 1);
            Assert.That(last[0], Is.Zero);
        }
    }

    [Test]
    public void A_log_that_remembers_only_removed_replicas_is_not_fresh() => Assert.That(
        () => Log.Open(Build((LogRecordKind.RemovedIds, LogBody.RemovedIds([new(7)]))), Folder, new() { MustBeFresh = true }),
        Throws.TypeOf<CorruptionException>());

    [Test]
    public void A_scrub_counts_every_durable_batch_and_tolerates_a_segment_that_is_freed_meanwhile()
    {
        FaultyFileSystem files = Build(s_created);
        AddSegment(files, Header(2));
        AddSegment(files, Header(3));
        WriteBatch(files, new(2, Block), durable: new(1, 2 * Block));
        WriteBatch(files, new(2, 2 * Block), durable: new(2, 2 * Block));
        const int End = SegmentBytes + (3 * Block);
        List<long> sizes = [];

        LogScrub.Run(files, Folder, End - Block, sizes.Add);
        Assert.That(sizes, Is.EqualTo(new long[] { LogFormat.PromiseBytes + LogFormat.RecordHeaderBytes + 6, LogFormat.PromiseBytes }));
        Assert.That(Assert.Throws<CorruptionException>(() => LogScrub.Run(files, Folder, End + Block, sizes.Add))!.Path,
            Is.EqualTo(PathOf(2)));
        WriteBatch(files, new(2, Block), durable: new(1, 3 * Block));
        Assert.That(Assert.Throws<CorruptionException>(() => LogScrub.Run(files, Folder, End, sizes.Add))!.Path, Is.EqualTo(PathOf(1)));

        Assert.DoesNotThrow(() => LogScrub.Run(files, Folder, End, _ => files.Delete(PathOf(1))));
        Assert.DoesNotThrow(() => LogScrub.Run(files, Folder, End, _ => files.Delete(PathOf(3))));
    }

    private static void AssertRefused<T>(FaultyFileSystem files, string reason, string what = "") where T : Exception
    {
        files.TakeLog();
        files.KeepsLog = true;
        Assert.That(async () => await Log.Open(files, Folder).KillAsync(), Throws.TypeOf<T>().With.Message.Contains(reason), what);
        Assert.That(files.TakeLog(), Has.All.StartWith("open"), "nothing is changed");
    }

    private static FaultyFileSystem Build(params Record[] records)
    {
        FaultyFileSystem files = new();
        files.CreateDirectory(Folder);
        AddSegment(files, Header(1));
        WriteBatch(files, new(1, Block), new(1, Block), records);
        return files;
    }

    private static void WriteBatch(FaultyFileSystem files, LogPosition place, LogPosition durable, params Record[] records)
    {
        byte[] batch = new byte[Block];
        uint seed = LogFormat.Seed(s_id, place.Segment);
        int at = LogFormat.PromiseBytes;
        foreach ((LogRecordKind kind, byte[] body) in records)
        {
            Span<byte> target = batch.AsSpan(at, LogFormat.RecordHeaderBytes + body.Length);
            body.CopyTo(target[LogFormat.RecordHeaderBytes..]);
            LogFormat.SealRecord(target, seed, place.Offset + at, kind == LogRecordKind.RemovedIds ? default : new(1), kind);
            at += target.Length;
        }

        LogFormat.WritePromise(batch, seed, place.Offset, new(durable, at));
        using IFile file = files.Open(PathOf(place.Segment), FileOpenMode.ReadWrite);
        file.Write(batch, place.Offset);
        file.Flush();
    }

    private static void AddSegment(IFileSystem files, LogSegmentHeader header) =>
        new LogSegmentStore(files, Folder).Create(header).Dispose();

    private static LogSegmentHeader Header(int number) => new(s_id, number, SegmentBytes, (number - 1) * SegmentBytes, SegmentBytes);

    private static string PathOf(long number) => Path.Combine(Folder, $"{number:D16}.seg");

    private static Record Entry(byte index, long term) =>
        (LogRecordKind.Entry, LogBody.Entry(new(index), new(term), RaftEntryKind.Command, [index]));

    private static Record Copy(byte index, long term) => (LogRecordKind.RewrittenEntry, Entry(index, term).Body);

    private static Record Vote(long term, ulong replica) => (LogRecordKind.HardState, LogBody.HardState(new(term), new(replica)));

    private static Record Cut(long lastKept) => (LogRecordKind.Truncation, LogBody.Truncation(new(lastKept)));

    private static Record Mark(long index, long term) => (LogRecordKind.CompactionMark, LogBody.CompactionMark(new(index), new(term), []));

    private static Record Snapshot(long index, long term, bool keepsTail) =>
        (LogRecordKind.Generation, LogBody.Generation(new(index), new(term), 2, keepsTail, []));

    private static Record State(long term, ulong vote, long last, long compacted, long generation = 1) => (LogRecordKind.CarriedState,
        LogBody.CarriedState(new(new(term), new(vote), new(last), new(compacted), new(1), generation, default, default)));

    private static Record Part(int totalBytes, int at, int bytes, LogRecordKind kind = LogRecordKind.Entry)
    {
        byte[] body = new byte[LogFormat.FragmentHeadBytes + bytes];
        LogBody.WriteFragmentHead(body, totalBytes, at, kind);
        return (LogRecordKind.Fragment, body);
    }
}
