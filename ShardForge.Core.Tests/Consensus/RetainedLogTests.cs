using ShardForge.Common;
using ShardForge.Consensus;
using ShardForge.Consensus.Entries;
using ShardForge.Consensus.NodeLog;
using ShardForge.Testing;

namespace ShardForge.Tests.Consensus;

/// <summary>Tests the files of a retained log (R240). The entry at index i has the term i / 3 + 1 and the byte i.</summary>
internal sealed class RetainedLogTests
{
    private static readonly string s_folder = Path.GetFullPath("/r1");

    [Test]
    public void Every_retained_entry_is_read_after_any_appends_drops_and_restarts([Range(1, 5)] int seed)
    {
        Random random = new(seed);
        FaultyFileSystem files = CreateDisk();
        RetainedLog log = new(files, s_folder);
        long last = 0;
        for (int step = 0; step < 40; step++)
        {
            int count = random.Next(1, 5);
            Append(log, last, count, fileBytes: 200);
            last += count;
            if (random.Next(4) == 0)
                log = Reopen(files, last);
            long[] starts = [.. RetainedLog.List(files, s_folder).Select(static file => file.After.Value), last];
            long upTo = starts[1] - random.Next(2);
            if (starts.Length > 2 && random.Next(3) == 0)
                Assert.That(log.TryDropOldest(new(upTo)), Is.EqualTo(upTo == starts[1]));

            long after = RetainedLog.List(files, s_folder).First().After.Value;
            Assert.That(log.Range, Is.EqualTo(new RetainedRange(new(after), new(last), BytesOf(files))));
            Assert.That(log.ReadAfter(new(after - 1)) ?? log.ReadAfter(new(last)), Is.Null);
            for (int read = 0; read < 6; read++)
                AssertReads(log, random.NextInt64(after, last));
        }
    }

    [Test]
    public void A_file_ends_at_its_size_and_the_last_one_is_dropped_only_as_a_whole()
    {
        FaultyFileSystem files = CreateDisk();
        RetainedLog log = new(files, s_folder);
        Append(log, 0, 2);
        long block = log.Range!.Bytes;
        for (int previous = 2; previous < 10; previous += 2)
            Append(log, previous, 2, fileBytes: 2 * block);
        Assert.That(RetainedLog.List(files, s_folder).Select(static file => file.After.Value), Is.EqualTo(new long[] { 0, 4, 8 }));

        Assert.That((log.TryDropOldest(new(9)), log.TryDropOldest(new(9)), log.TryDropOldest(new(9))), Is.EqualTo((true, true, false)));
        Assert.That((log.TryDropOldest(new(10)), log.Range is null, BytesOf(files)), Is.EqualTo((true, true, 0L)));
        Append(log, 20, 1);
        AssertReads(log, 20);
    }

    [Test]
    public void A_restart_continues_after_a_torn_block_in_a_new_file_and_deletes_files_that_the_log_does_not_continue()
    {
        FaultyFileSystem files = CreateDisk();
        RetainedLog log = new(files, s_folder);
        Append(log, 0, 4);
        Append(log, 4, 4);
        using (IFile file = files.Open(files.ListFiles(s_folder).Single(), FileOpenMode.ReadWrite))
            file.SetLength(file.Length - 1);
        files.Open(Path.Combine(s_folder, "retained-notes"), FileOpenMode.CreateNew).Dispose();

        log = Reopen(files, 8);
        Assert.That(log.Range!.Last.Value, Is.EqualTo(4));
        Append(log, 4, 2);
        AssertReads(log, 3);
        AssertReads(log, 5);

        Assert.That(Reopen(files, 8, termsAhead: 1).Range, Is.Null);
        Assert.That(files.ListFiles(s_folder).Select(Path.GetFileName), Is.EqualTo(["retained-notes"]));
    }

    [Test]
    public void A_change_of_any_byte_of_a_block_is_detected()
    {
        FaultyFileSystem files = CreateDisk();
        RetainedLog log = new(files, s_folder);
        Append(log, 0, 2);
        using IFile file = files.Open(files.ListFiles(s_folder).Single(), FileOpenMode.ReadWrite);
        byte[] bytes = new byte[file.Length];
        file.Read(bytes, 0);
        for (int at = 0; at < bytes.Length; at++)
        {
            file.Write([(byte)(bytes[at] ^ 2)], at);
            Assert.That(() => log.ReadAfter(default), Throws.InstanceOf<InvalidDataException>(), $"byte {at}");
            file.Write(bytes, 0);
        }
    }

    [Test]
    public void Reading_in_order_does_not_search_from_the_start_of_the_file_and_forgets_a_cleared_file()
    {
        FaultyFileSystem files = CreateDisk();
        RetainedLog log = new(files, s_folder);
        for (int previous = 0; previous < 40; previous++)
            Append(log, previous, 1);
        int reads = 0;
        files.BeforeOperation = operation => reads += operation.Kind == FileOperationKind.Read ? 1 : 0;
        for (int previous = 0; previous < 40; previous++)
            AssertReads(log, previous);
        Assert.That(reads, Is.LessThanOrEqualTo(4 * 40));

        files.FailWhen(static operation => operation.Kind == FileOperationKind.Delete);
        Assert.That(log.Clear, Throws.InstanceOf<IOException>());
        Assert.That(log.Range, Is.Null);
        log.Clear();
        Assert.That(BytesOf(files), Is.Zero);
        Append(log, 0, 50);
        AssertReads(log, 45);
    }

    private static FaultyFileSystem CreateDisk()
    {
        FaultyFileSystem files = new();
        files.CreateDirectory(s_folder);
        return files;
    }

    private static Term TermOf(long index) => new((index / 3) + 1);

    private static ReplicaLogEntry[] Entries(long previous, int count) =>
    [
        .. Enumerable.Range((int)previous + 1, count)
            .Select(static index => new ReplicaLogEntry(TermOf(index), RaftEntryKind.Command, new[] { (byte)index })),
    ];

    private static void Append(RetainedLog log, long previous, int count, long fileBytes = long.MaxValue) =>
        log.Append(new(previous), TermOf(previous), Entries(previous, count), fileBytes);

    private static RetainedLog Reopen(IFileSystem files, long last, long termsAhead = 0)
    {
        MemoryReplicaLog stored = new(new ReplicaId(1), new([]));
        ReplicaLogEntry[] entries = [.. Entries(0, (int)last).Select(entry => entry with { Term = new(entry.Term.Value + termsAhead) })];
        Assert.That(stored.TryAppendNext(stored.Term, default, default, entries));
        RetainedLog log = new(files, s_folder);
        log.Open(stored);
        return log;
    }

    private static long BytesOf(IFileSystem files) => files.ListFiles(s_folder).Sum(path =>
    {
        using IFile file = files.Open(path, FileOpenMode.Read);
        return file.Length;
    });

    private static void AssertReads(RetainedLog log, long previous)
    {
        EntryBatch batch = log.ReadAfter(new(previous))!;
        Assert.That((batch.Previous.Value, batch.PreviousTerm, batch.Entries.IsEmpty), Is.EqualTo((previous, TermOf(previous), false)));
        Assert.That(
            batch.Entries.ToArray().Select(static entry => (entry.Term, entry.Payload.Span[0])),
            Is.EqualTo(Entries(previous, batch.Entries.Length).Select(static entry => (entry.Term, entry.Payload.Span[0]))));
    }
}
