using NUnit.Framework;
using ShardForge.Storage;
using ShardForge.Testing;
using ShardForge.Tests.Storage.Lsm;

namespace ShardForge.Tests.Storage;

/// <summary>
/// Reopens one directory several times after a close, a kill or a power cut, with occasional failed file operations. It must always hold a
/// prefix of the writes that includes all flushed ones.
/// </summary>
/// <remarks>SHARDFORGE_LONG=1 runs many more seeds.</remarks>
[Parallelizable(ParallelScope.Children)]
internal sealed class StorageRestartTests
{
    private const int Lives = 6;

    private static readonly Dictionary<string, IStorageEngineFactory> s_engines = new()
    {
        ["memory"] = StorageEngines.InMemory(new MemoryOptions { RedoLogBytesMax = 30_000 }),
        ["lsm"] = StorageEngines.Lsm(),
        ["tiny lsm"] = TinyLsm.Factory,
    };

    [Category("Slow")]
    [Test]
    public async Task Any_failure_and_any_kind_of_shutdown_leave_a_prefix_that_includes_all_flushed_writes(
        [Values("memory", "lsm", "tiny lsm")] string engine, [Values] bool log)
    {
        int seeds = Environment.GetEnvironmentVariable("SHARDFORGE_LONG") == "1" ? 5000 : 100;
        for (int seed = 1; seed <= seeds; seed++)
        {
            FaultyFileSystem files = new();
            StorageEngineContext context = new() { Directory = "/data/engine", FileSystem = files, WriteAheadLog = log };
            await new Run(s_engines[engine], context, files, seed).RunAsync();
        }
    }

    private sealed class Run(IStorageEngineFactory factory, StorageEngineContext context, FaultyFileSystem files, int seed)
    {
        private readonly Random _random = new(seed);
        private int _written, _durable;

        public async Task RunAsync()
        {
            for (int life = 0; life < Lives; life++)
            {
                if (_random.Next(3) == 0)
                    await FailToOpenAsync();
                IStorageEngine engine = await factory.OpenAsync(context);
                int found = Count(engine);
                Assert.That(found, Is.InRange(_durable, _written), $"seed {seed}, life {life}: writes found, of those flushed and tried");
                _written = found;
                _durable = 0;       // it may be in the page cache alone
                if (_random.Next(2) == 0)
                    files.FailAt(1 + _random.Next(100), RandomFault());
                await WriteAsync(engine);
                files.FailNothing();
                await EndAsync(engine);
            }
        }

        private async Task FailToOpenAsync()
        {
            files.FailAt(1 + _random.Next(60), RandomFault());
            try
            {
                await (await factory.OpenAsync(context)).DisposeAsync();
            }
            catch (Exception error) when (error is IOException or ShardForgeException and not CorruptionException)
            {
                // The error does not matter here, because the next open is checked.
            }

            files.FailNothing();
        }

        private async Task WriteAsync(IStorageEngine engine)
        {
            for (int step = _random.Next(25); step > 0; step--)
            {
                StorageBatch batch = new();
                batch.Put(BitConverter.GetBytes(_written), new byte[_random.Next(300)]);
                StorageDurability durability = _random.Next(3) == 0 ? StorageDurability.Flushed : StorageDurability.Buffered;
                try
                {
                    await engine.WriteAsync(batch, durability);
                    _written++;
                    if (durability == StorageDurability.Flushed && context.WriteAheadLog)
                        _durable = _written;
                    if (_random.Next(10) == 0)
                    {
                        await engine.FlushAsync();
                        _durable = _written;
                    }

                    if (_random.Next(20) == 0)
                        await engine.CompactAsync();
                }
                catch (OutcomeUnknownException)
                {
                    // The unknown outcome belongs to this write or to a flush after it. In the second case the write is already counted,
                    // and counting one more is harmless.
                    _written++;
                    return;
                }
                catch (ShardForgeException)
                {
                    // Nothing was written, so the next step retries the same write.
                }
            }
        }

        private async Task EndAsync(IStorageEngine engine)
        {
            int end = _random.Next(3);
            if (end == 1)
                files.EndProcess();
            else if (end == 2)
                files.PowerOff();
            await engine.DisposeAsync();
            if (end == 2)
                files.PowerOn(_random.Next());
        }

        private FileFault RandomFault() => _random.Next(2) == 0 ? FileFault.Error : FileFault.DiskFull;

        /// <summary>Counts the writes that are present, and asserts that they are the first ones.</summary>
        private int Count(IStorageEngine engine)
        {
            int count = 0;
            using IStorageIterator iterator = engine.Scan(KeyRange.All);
            while (iterator.MoveNext())
                count++;
            for (int number = 0; number < count; number++)
                Assert.That(
                    engine.TryGet(BitConverter.GetBytes(number), new System.Buffers.ArrayBufferWriter<byte>()),
                    $"seed {seed}: write {number} of {count} is missing");
            return count;
        }
    }
}
