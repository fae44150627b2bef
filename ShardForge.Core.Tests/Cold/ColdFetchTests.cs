using ShardForge.Common;
using ShardForge.Storage.Lsm.Cold;
using ShardForge.Tests.Cluster;
using static ShardForge.Tests.Cold.ScriptedColdStore;

namespace ShardForge.Tests.Cold;

/// <summary>Tests which requests the readers of cold SSTables make, and how they wait for them.</summary>
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
public sealed class ColdFetchTests
{
    private static readonly ColdStub s_large = new("stub", "a", 1_000L * Chunk, new uint[1_000], []);
    private readonly ScriptedColdStore _store = new();
    private readonly TaskCompletionSource _answer = new(TaskCreationOptions.RunContinuationsAsynchronously);

    // Each request is written as its first chunk and its length. The first byte takes a second, and the chunks 70 and 930 are cached.
    [TestCase(0, true, 0, ExpectedResult = "0+1 1+4 5+16 21+32 53+17")]
    [TestCase(999, false, 0, ExpectedResult = "999+1 995+4 979+16 947+32 931+16")]
    [TestCase(0, true, 100, ExpectedResult = "0+1 1+4 5+4 9+4 13+4")]
    public string Read_ahead_grows_until_it_meets_a_cached_chunk_or_takes_too_long(int chunk, bool isForward, int millisecondsPerChunk)
    {
        ColdFetches fetches = new();
        List<string> requests = [];
        while (requests.Count < 5)
        {
            ColdFetch fetch = fetches.Plan(s_large, chunk, wanted: 1, static other => other is 70 or 930);
            fetches.Add(fetch);
            fetches.End(fetch, TimeSpan.FromMilliseconds(1_000 + (fetch.Count * millisecondsPerChunk)), isCached: true);
            requests.Add($"{fetch.First}+{fetch.Count}");
            chunk = isForward ? fetch.End : fetch.First - 1;
        }

        return string.Join(' ', requests);
    }

    [Test]
    public void Memory_keeps_only_the_recently_used_chunks_that_the_cache_has_not_taken()
    {
        ColdFetches fetches = new();
        for (int index = 0; index < 12; index++)
        {
            ColdFetch fetch = new("a", index * 64, 64) { Bytes = Task.FromResult<byte[]>([]) };
            fetches.Add(fetch);
            fetches.End(fetch, index == 10 ? null : TimeSpan.Zero, isCached: index == 11);
            Assert.That(fetches.Find("a", 63), Is.Not.Null);
        }

        Assert.That(Enumerable.Range(0, 12).Where(index => fetches.Find("a", index * 64) is not null),
            Is.EqualTo(new[] { 0, 3, 4, 5, 6, 7, 8, 9 }));
        Assert.That(fetches.Find("b", 0), Is.Null);
    }

    [Test]
    public async Task Readers_of_one_chunk_share_a_request_and_at_most_32_requests_are_in_flight()
    {
        using ColdTier tier = NewTier();
        for (int round = 0; round < 2; round++)
        {
            TaskCompletionSource answer = new(TaskCreationOptions.RunContinuationsAsynchronously);
            _store.Before = () => answer.Task;
            _store.Reads.Clear();
            ColdStub[] stubs = [.. Enumerable.Range(0, 35).Select(index => _store.Add($"node/{round}-{index}", 1))];
            Task[] reads = [.. stubs.Concat(stubs).Select(stub => CheckAsync(tier, stub, 0))];
            await TestData.UntilAsync(() => _store.Reads.Count >= 32, HealthWaits.Patience, "the requests are in flight");
            await Task.Delay(30);
            Assert.That(_store.Reads, Has.Count.EqualTo(32));
            answer.SetResult();
            await Task.WhenAll(reads).WaitAsync(HealthWaits.Patience);
            Assert.That(_store.Reads, Has.Count.EqualTo(35));
        }
    }

    [Test]
    public async Task A_corrupt_chunk_fails_only_its_own_readers_and_only_while_it_is_corrupt()
    {
        ColdStub stub = _store.Add("node/a", 4);
        using ColdTier tier = NewTier();
        _store.Objects[stub.Name][^1] ^= 1;
        for (int chunk = 0; chunk < 3; chunk++)
            await CheckAsync(tier, stub, chunk);
        await Assert.ThatAsync(() => CheckAsync(tier, stub, 3), Throws.InstanceOf<CorruptionException>());
        _store.Objects[stub.Name][^1] ^= 1;
        await CheckAsync(tier, stub, 3);
    }

    [Test]
    public void A_sequential_reader_follows_four_objects_with_one_request_for_each()
    {
        ColdStub[] stubs = [.. Enumerable.Range(0, 5).Select(index => _store.Add($"node/{index}", 2))];
        SequentialColdReader reader = new(_store.Connect(), CancellationToken.None);
        byte[] target = new byte[100];
        foreach (int index in new[] { 0, 1, 2, 3, 0, 1, 2, 3, 4, 1, 2, 3, 0 })
        {
            reader.Read(stubs[index], target, Chunk - 50);
            Assert.That(target, Is.EqualTo(_store.Objects[stubs[index].Name][(Chunk - 50)..(Chunk + 50)]));
        }

        Assert.That(string.Concat(_store.Reads.Select(static read => read.Name[^1])), Is.EqualTo("012340"));
    }

    [Test]
    public async Task A_read_that_may_not_wait_fails_at_once_and_its_fetch_serves_the_next_read([Values] bool isCancelled)
    {
        ColdStub stub = _store.Add("node/a", 1);
        using ColdTier tier = NewTier();
        _store.Before = () => _answer.Task;
        Assert.That(() =>
        {
            using ColdWaits.Scope scope = new(refuses: !isCancelled, CancellationToken.None);
            using ColdWaits.TokenScope watch = ColdWaits.Watch(new CancellationToken(isCancelled));
            tier.Read(stub, new byte[10], 0);
        }, Throws.InstanceOf<ObjectStoreUnavailableException>());
        _answer.SetResult();
        await CheckAsync(tier, stub, 0);
        Assert.That((_store.Reads.Count, tier.IsDown), Is.EqualTo((1, false)));
    }

    [TestCase(true, true, ExpectedResult = 2)]
    [TestCase(true, false, ExpectedResult = 1)]
    [TestCase(false, true, ExpectedResult = 1)]
    public async Task<int> A_request_is_repeated_only_if_it_has_failed_because_it_could_not_wait(bool meetsColdData, bool fails)
    {
        int runs = 0;
        return await ColdWaits.RunAsync(0, _ =>
        {
            if (++runs == 1)
            {
                Task fetch = meetsColdData ? _answer.Task : Task.CompletedTask;
                Assert.That(() => ColdWaits.Wait(fetch), meetsColdData ? Throws.Exception : Throws.Nothing);
            }

            return ValueTask.FromResult(runs);
        }, _ => fails, CancellationToken.None);
    }

    [Test]
    public async Task A_cold_file_joins_the_parts_of_its_stub_with_its_object()
    {
        ColdStub stub = _store.Add("node/a", 3, (0, 16), (1_000, Chunk + 2_000), ((3 * Chunk) - 100, 3 * Chunk));
        byte[] bytes = _store.Objects[stub.Name], target = new byte[4 * Chunk];
        InMemoryFileSystem files = new();
        string path = Path.GetFullPath("/cold/1.sst");
        files.CreateDirectory(Path.GetFullPath("/cold"));
        using IFile table = files.Open(path + ".whole", FileOpenMode.CreateNew), stored = files.Open(path, FileOpenMode.CreateNew);
        table.Write(bytes, 0);
        stub.Write(table, stored);

        using ColdTier tier = NewTier();
        using IFile cold = ColdFile.Open(files, path, tier), local = ColdFile.Open(files, path, objects: null);
        foreach ((int offset, int length) in new[] { (1_000, Chunk + 1_000), (0, 17), (999, 2), (Chunk, Chunk), (5, 4 * Chunk) })
        {
            int read = await ColdFile.ReadAsync(cold, target.AsMemory(0, length), offset);
            Assert.That(target.AsSpan(0, read).SequenceEqual(bytes.AsSpan(offset, Math.Min(length, bytes.Length - offset))));
            Assert.That(_store.Reads.IsEmpty, Is.EqualTo(offset == 1_000), "the first range lies wholly in the stub");
        }

        Assert.That(local.Read(target.AsSpan(0, 16), 0), Is.EqualTo(16));
        Assert.That(() => local.Read(target.AsSpan(0, 17), 0), Throws.InstanceOf<ConfigurationException>());
        foreach (long length in new[] { stub.FileBytes + 1, stub.FileBytes - 1, 30 })
        {
            stored.SetLength(length);
            Assert.That(() => ColdStub.TryRead(stored), Throws.InstanceOf<CorruptionException>());
        }

        table.SetLength(bytes.Length - 1);
        Assert.That(() => stub.Write(table, stored), Throws.InstanceOf<CorruptionException>());
    }

    private ColdTier NewTier() => new(
        _store.Connect(), new ColdCache(new InMemoryFileSystem(), Path.GetFullPath("/cache"), 0, static () => true), TimeProvider.System);

    private async Task CheckAsync(ColdTier tier, ColdStub stub, int chunk)
    {
        byte[] target = new byte[10];
        await tier.ReadAsync(stub, target, (chunk * Chunk) + 7);
        Assert.That(target, Is.EqualTo(_store.Objects[stub.Name].AsSpan((chunk * Chunk) + 7, 10).ToArray()));
    }
}
