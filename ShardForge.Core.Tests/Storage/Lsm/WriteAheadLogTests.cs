using System.Buffers.Binary;
using Microsoft.Extensions.Time.Testing;
using NUnit.Framework;
using ShardForge.Common;
using ShardForge.Storage;
using ShardForge.Storage.Lsm;
using ShardForge.Storage.Lsm.Wal;
using ShardForge.Testing;

namespace ShardForge.Tests.Storage.Lsm;

/// <summary>Tests the write-ahead log in isolation, with mapped and recycled files, on a file system that loses unsynced data.</summary>
internal sealed class WriteAheadLogTests
{
    private const string Root = "/log";

    [Test]
    public void Old_records_of_a_recycled_file_do_not_reappear([Values] bool powerCut, [Values] bool flushed)
    {
        for (int seed = 0; seed < 50; seed++)
        {
            using Run run = new();
            WriteAheadLog log = run.Open();

            // Each file has one page, so 30 records fill several files, which are then recycled.
            run.Append(30, log);
            run.Flush(log);
            run.RollAndRelease(log);
            for (int round = 0; round < 3; round++)
            {
                run.Append(30, log);
                run.RollAndRelease(log);
            }

            run.Append(2, log);
            if (flushed)
                run.Flush(log);
            run.End(log, powerCut ? seed : null);
            run.CheckRecovers($"seed={seed}", all: !powerCut || flushed);
        }
    }

    [Category("Slow")]
    [Test]
    public void The_log_survives_a_power_cut_at_every_operation()
    {
        long operations = Script(failAt: 0, seed: 0);
        Assert.That(operations, Is.GreaterThan(20));
        for (long at = 1; at <= operations; at++)
        {
            for (int seed = 0; seed < 3; seed++)
                Script(at, seed);
        }

        static long Script(long failAt, int seed)
        {
            using Run run = new();
            if (failAt > 0)
                run.Files.FailAt(failAt, FileFault.PowerOff);
            WriteAheadLog? log = null;
            try
            {
                log = run.Open();
                for (int round = 0; round < 5; round++)
                {
                    run.Append(12, log);
                    if (round % 2 == 0)
                        run.Flush(log);
                    run.Append(3, log);
                    if (round is 1 or 3)
                        run.RollAndRelease(log);
                }

                log.Dispose();
                log = null;
            }
            catch (Exception error) when (error is IOException or OutcomeUnknownException)
            {
                Assert.That(failAt, Is.Not.Zero, error.ToString());
            }

            long operations = run.Files.OperationCount;
            run.End(log, seed);
            run.CheckRecovers($"at={failAt} seed={seed}", all: false);
            return operations;
        }
    }

    [Test]
    public void A_full_disk_refuses_the_append_and_the_log_continues_when_space_is_freed()
    {
        using Run run = new();
        WriteAheadLog log = run.Open();
        run.Append(5, log);
        run.Files.CapacityBytes = 8192;
        IOException? refused = Assert.Throws<IOException>(() => run.Append(500, log));
        Assert.That(refused!.Message, Does.Contain("No space"));
        run.Files.CapacityBytes = long.MaxValue;
        run.Append(500, log);
        run.End(log, powerCutSeed: null);
        run.CheckRecovers("after the disk was full", all: true);
    }

    [Test]
    public void A_failed_fsync_is_fatal_and_no_later_write_is_reported_as_durable()
    {
        using Run run = new();
        using WriteAheadLog log = run.Open();
        run.Append(3, log);
        run.Files.FailWhen(static operation => operation.Kind == FileOperationKind.Flush);
        Assert.Throws<OutcomeUnknownException>(() => run.Flush(log));
        Assert.That(run.Failure, Is.Not.Null);
        run.Append(1, log);
        Assert.Throws<OutcomeUnknownException>(() => run.Flush(log));
        Assert.That(log.IsDurable, Is.False);
    }

    [Test]
    public void Going_idle_while_a_file_is_being_prepared_does_not_shorten_the_file()
    {
        InMemoryFileSystem files = new();
        files.CreateDirectory(Root);
        LogFilePool? pool = null;
        using ManualResetEventSlim asked = new();
        pool = new LogFilePool(files, Root, () =>
        {
            pool!.Shrink();
            asked.Set();
            return 1;
        }, "test", memtableBytes: 1024 * 1024, TimeProvider.System);
        pool.WantFile();
        Assert.That(asked.Wait(TimeSpan.FromSeconds(20)), "nobody prepared a file");

        // An exception on the thread that prepares files would have ended the process here.
        pool.StopThread();
        LogFile file = pool.Take(2, 100);
        Assert.That(file.Capacity, Is.GreaterThanOrEqualTo(100));
        file.Dispose();
        pool.Dispose();
    }

    [Test]
    public void Spare_files_unused_for_a_second_are_deleted_except_for_two()
    {
        const int FileBytes = 4096;
        FakeTimeProvider time = new();
        InMemoryFileSystem files = new();
        files.CreateDirectory(Root);
        ulong number = 0;
        using LogFilePool pool = new(files, Root, () => Interlocked.Increment(ref number), "test", memtableBytes: 4 * FileBytes, time);
        pool.SetBusy();
        LogFile[] full = [.. Enumerable.Range(0, 5).Select(_ => pool.Take(Interlocked.Increment(ref number), 100))];
        pool.Return(full);
        time.Advance(TimeSpan.FromSeconds(1));
        Assert.That(pool.DiskBytes, Is.EqualTo(5 * FileBytes), "some were taken in that second");
        time.Advance(TimeSpan.FromSeconds(1));
        Assert.That(pool.DiskBytes, Is.EqualTo(2 * FileBytes));
        Assert.That(() => files.ListFiles(Root).Count, Is.EqualTo(2).After(20_000, 1));
    }

    [Test]
    public void A_batch_larger_than_any_file_gets_its_own_file()
    {
        using Run run = new();
        WriteAheadLog log = run.Open();
        run.Append(1, log, payloadBytes: 300_000);
        run.Append(40, log);
        run.Append(1, log, payloadBytes: 5000);
        run.Flush(log);
        run.End(log, powerCutSeed: 3);
        run.CheckRecovers("long batches", all: true);
    }

    /// <summary>A log with a record of what was appended and what must be recovered.</summary>
    private sealed class Run : IDisposable
    {
        private readonly object _latch = new();
        private readonly List<int> _payloadBytes = [];
        private ulong _number = 1, _firstLog = 1;
        private int _flushed, _released;

        public Run()
        {
            Files.CreateDirectory(Root);
            Files.FlushDirectory("/");
        }

        public FaultyFileSystem Files { get; } = new();

        public Exception? Failure { get; private set; }

        public WriteAheadLog Open()
        {
            LogFilePool pool = new(Files, Root, NewNumber, "test", memtableBytes: 4096, TimeProvider.System);
            return new WriteAheadLog(
                pool, NewNumber(), NewNumber, nextSequence: 1, "test", _latch, new LsmCounters(), error => Failure = error);
        }

        public void Append(int count, WriteAheadLog log, int payloadBytes = 120)
        {
            for (int number = 0; number < count; number++)
            {
                lock (_latch)
                {
                    int bytes = payloadBytes + (_payloadBytes.Count % 50);
                    log.Append(
                        (ulong)_payloadBytes.Count + 1, 1, Payload(_payloadBytes.Count, bytes),
                        _payloadBytes.Count % 3 == 0 ? StorageDurability.Flushed : StorageDurability.Buffered);
                    _payloadBytes.Add(bytes);
                }
            }
        }

        public void Flush(WriteAheadLog log)
        {
            int appended = _payloadBytes.Count;
            log.FlushedAsync().GetAwaiter().GetResult();
            _flushed = appended;
        }

        /// <summary>Starts a new log file and releases the earlier ones, as a memtable flush does.</summary>
        public void RollAndRelease(WriteAheadLog log)
        {
            lock (_latch)
            {
                ulong number = NewNumber();
                log.Roll(number, isBusy: true);
                _firstLog = number;
                _released = _flushed = _payloadBytes.Count;
            }

            log.Release(_firstLog);
        }

        /// <summary>Simulates the end of the process or, with a seed, a power cut.</summary>
        public void End(WriteAheadLog? log, int? powerCutSeed)
        {
            // Cut the power first, so that disposing writes nothing.
            Files.PowerOff();
            log?.Dispose();
            if (powerCutSeed is { } seed)
                Files.PowerOn(seed);
            else
                Files.EndProcess();
        }

        public void CheckRecovers(string where, bool all)
        {
            ulong[] numbers = [.. Files.ListFiles(Root)
                .Select(static path => ulong.Parse(Path.GetFileNameWithoutExtension(path),
                System.Globalization.CultureInfo.InvariantCulture)).Where(number => number >= _firstLog).Order()];
            int next = _released;
            new WalRecovery(Files, Root).Run(numbers, (ulong)_released + 1, cleanLog: null, (sequence, payload) =>
            {
                Assert.That(sequence, Is.EqualTo((ulong)next + 1), where);
                Assert.That(payload.SequenceEqual(Payload(next, _payloadBytes[next])), $"{where}: batch {next}");
                next++;
                return 1;
            });
            Assert.That(next, Is.GreaterThanOrEqualTo(all ? _payloadBytes.Count : _flushed), where);
        }

        public void Dispose() => Files.PowerOff();

        private static byte[] Payload(int number, int bytes)
        {
            byte[] payload = new byte[bytes];
            payload.AsSpan().Fill((byte)number);
            BinaryPrimitives.WriteInt32LittleEndian(payload, number);
            return payload;
        }

        private ulong NewNumber() => Interlocked.Increment(ref _number);
    }
}
