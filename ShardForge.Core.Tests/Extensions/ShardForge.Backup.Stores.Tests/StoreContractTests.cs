using System.Security.Cryptography;
using ShardForge.Backup;
using ShardForge.Storage;

namespace ShardForge.Tests.ObjectStores;

/// <summary>Tests the contract that backups rely on, for every kind of store.</summary>
[TestFixture(StoreKind.Folder)]
[TestFixture(StoreKind.S3)]
[TestFixture(StoreKind.Azure)]
[Parallelizable(ParallelScope.All)]
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
public sealed class StoreContractTests(StoreKind kind)
{
    private const int PartBytes = 8 * 1024 * 1024;

    private StoreUnderTest _test = null!;

    private IObjectStore Store => _test.Store;

    [SetUp]
    public async Task CreateAsync() => _test = await StoreUnderTest.CreateAsync(kind);

    [TearDown]
    public void Remove() => _test?.Dispose();

    [TestCase(0)]
    [TestCase(1)]
    [TestCase(PartBytes - 1)]
    [TestCase(PartBytes)]
    [TestCase(PartBytes + 1)]
    [TestCase((3 * PartBytes) + 12_345)]
    public async Task A_written_object_is_read_back(int bytes)
    {
        byte[] content = RandomNumberGenerator.GetBytes(bytes);
        await Store.PutAsync("a/b.sst", new OnceStream(new MemoryStream(content)));
        Assert.That((await ReadAsync("a/b.sst")).AsSpan().SequenceEqual(content), Is.True);
        Assert.That(await Store.ListAsync().ToListAsync(), Is.EqualTo(new[] { new StoredObject("a/b.sst", bytes) }));
    }

    [Test]
    public async Task Content_is_written_from_its_current_position_and_stays_open()
    {
        using MemoryStream content = new([1, 2, 3, 4]) { Position = 2 };
        await Store.PutAsync("a", content);
        Assert.That(await ReadAsync("a"), Is.EqualTo(new byte[] { 3, 4 }));
        Assert.That(content.CanRead, Is.True);
        await Store.PutAsync("a", new MemoryStream([5]));
        Assert.That(await ReadAsync("a"), Is.EqualTo(new byte[] { 5 }), "replaced");
    }

    [TestCase(10)]
    [TestCase(PartBytes + 10)]
    public async Task One_of_several_concurrent_put_if_absent_calls_succeeds(int bytes)
    {
        byte[][] contents = [.. Enumerable.Range(0, 4).Select(_ => RandomNumberGenerator.GetBytes(bytes))];
        Exception?[] ends = await Task.WhenAll(contents.Select(async content =>
        {
            try
            {
                await Store.PutAsync("once", new OnceStream(new MemoryStream(content)), onlyIfAbsent: true);
                return null;
            }
            catch (IOException error)
            {
                return (Exception)error;
            }
        }));
        Assert.That(ends.Count(static end => end is null), Is.EqualTo(1), string.Join('\n', ends.Select(static end => end?.Message)));
        byte[] winner = contents[Array.IndexOf(ends, null)];
        Assert.That((await ReadAsync("once")).AsSpan().SequenceEqual(winner), Is.True, "the content of the one who succeeded");
        IOException late = (await Assert.CatchAsync<IOException>(() => Store.PutAsync("once", new MemoryStream([1]), onlyIfAbsent: true)))!;
        Assert.That(late.Message, Does.Contain("has an object once already"));
    }

    [Test]
    public async Task Any_range_of_an_object_can_be_read()
    {
        byte[] content = RandomNumberGenerator.GetBytes(10);
        await Store.PutAsync("a", new MemoryStream(content));
        await Store.PutAsync("empty", new MemoryStream());
        for (int offset = 0; offset < 12; offset++)
        {
            foreach (long? length in new long?[] { null, 0, 1, 5, 10, 100 })
            {
                byte[] expected = [.. content.Skip(offset).Take((int)(length ?? int.MaxValue))];
                Assert.That(await ReadAsync("a", offset, length), Is.EqualTo(expected), $"{length} bytes from {offset}");
            }

            Assert.That(await ReadAsync("empty", offset), Is.Empty);
            Assert.That(await ReadAsync("empty", offset, 5), Is.Empty);
        }
    }

    [Test]
    public async Task Objects_are_listed_in_the_order_of_their_names()
    {
        string[] names = ["a/b", "a-b", "a.b", "a/a/a", "B", "a0", "b/c/d.json"];
        foreach (string name in names)
            await Store.PutAsync(name, new MemoryStream(new byte[name.Length]));
        foreach (string prefix in new[] { "", "a", "a/", "a/a", "none" })
        {
            string[] expected = [.. names.Order(StringComparer.Ordinal).Where(name => name.StartsWith(prefix, StringComparison.Ordinal))];
            List<StoredObject> found = await Store.ListAsync(prefix).ToListAsync();
            Assert.That(found, Is.EqualTo(expected.Select(static name => new StoredObject(name, name.Length))), $"'{prefix}'");
        }
    }

    [Test]
    public async Task A_listing_of_several_pages_is_complete()
    {
        string[] names = [.. Enumerable.Range(0, 30).Select(static i => $"many/{i:D2}")];
        foreach (string name in names)
            await Store.PutAsync(name, new MemoryStream());
        Assert.That((await Store.ListAsync().ToListAsync()).Select(static it => it.Name), Is.EqualTo(names));
        Assert.That((await Store.ListAsync("many/1").ToListAsync()).Select(static it => it.Name), Is.EqualTo(names[10..20]));
    }

    [Test]
    public async Task An_absent_object_can_be_deleted_but_not_read()
    {
        await Store.PutAsync("a", new MemoryStream([1]));
        await Store.DeleteAsync("a");
        await Store.DeleteAsync("a");
        Assert.That(await Store.ListAsync().ToListAsync(), Is.Empty);
        foreach (long? length in new long?[] { null, 0, 1 })
        {
            FileNotFoundException missing = (await Assert.CatchAsync<FileNotFoundException>(() => Store.OpenReadAsync("a", 0, length)))!;
            Assert.That(missing.Message, Does.Contain("has no object a"));
        }
    }

    [TestCase(100_000)]
    [TestCase(PartBytes + 100_000)]
    public async Task A_content_stream_that_fails_leaves_no_object(int bytes)
    {
        using CutStream content = new(new MemoryStream(new byte[2 * PartBytes]), bytes, breaks: true);
        Assert.That(() => Store.PutAsync("a", content), Throws.InstanceOf<IOException>().With.Message.EqualTo("It breaks here"));
        Assert.That(await Store.ListAsync().ToListAsync(), Is.Empty);
        if (kind == StoreKind.S3)
            Assert.That(_test.Network.Abandoned, Is.EqualTo(bytes > PartBytes ? 1 : 0));
    }

    [Test]
    public void A_name_that_escapes_the_store_is_rejected()
    {
        foreach (string name in new[] { "", "/a", "a/", "a//b", "../a", "a/./b", "a b", "ä", new string('a', 513) })
        {
            Assert.That(() => Store.PutAsync(name, new MemoryStream()), Throws.InstanceOf<ArgumentException>(), name);
            Assert.That(() => Store.OpenReadAsync(name), Throws.InstanceOf<ArgumentException>(), name);
            Assert.That(() => Store.DeleteAsync(name), Throws.InstanceOf<ArgumentException>(), name);
        }
    }

    [Test]
    public async Task A_cancelled_call_throws_a_cancellation()
    {
        await Store.PutAsync("a", new MemoryStream([1]));
        CancellationToken cancelled = new(canceled: true);
        Func<Task>[] calls =
        [
            () => Store.PutAsync("b", new MemoryStream([1]), cancellationToken: cancelled),
            () => Store.OpenReadAsync("a", cancellationToken: cancelled),
            () => Store.DeleteAsync("a", cancelled),
            async () => await Store.ListAsync(cancellationToken: cancelled).ToListAsync(CancellationToken.None),
        ];
        foreach (Func<Task> call in calls)
            await Assert.CatchAsync<OperationCanceledException>(call);
    }

    [Test]
    public async Task A_backup_can_be_restored()
    {
        ShardForgeConfig config = new() { Durable = false, StorageEngine = StorageEngines.InMemory() };
        BackupEncryption encryption = BackupEncryption.FromPassphrase("correct horse");
        await using ShardForgeCluster source = await ShardForgeCluster.OpenAsync(config);
        for (int i = 0; i < 300; i++)
            await source.PutAsync($"k{i:D3}", RandomNumberGenerator.GetBytes(50_000));
        await source.BackupAsync(Store, new BackupOptions { Chain = "nightly", Encryption = encryption });
        await source.DeleteAsync("k007");
        await source.PutAsync("k008", "changed");
        BackupInfo made = await source.BackupAsync(Store, new BackupOptions { Chain = "nightly", Encryption = encryption });
        Assert.That(await Backups.ListAsync(Store).ToListAsync(), Has.Count.EqualTo(2).And.Contains(made));
        Assert.That((await Backups.VerifyAsync(Store, "nightly", BackupCheck.Content, encryption)).Problems, Is.Empty);

        await using ShardForgeCluster target = await ShardForgeCluster.OpenAsync(config with { StorageEngine = StorageEngines.InMemory() });
        await target.RestoreAsync(Store, new RestoreOptions { Chain = "nightly", Encryption = encryption });
        for (int i = 0; i < 300; i++)
            Assert.That(await target.GetAsync($"k{i:D3}"), Is.EqualTo(await source.GetAsync($"k{i:D3}")), $"k{i:D3}");
    }

    private async Task<byte[]> ReadAsync(string name, long offset = 0, long? length = null)
    {
        await using Stream stream = await Store.OpenReadAsync(name, offset, length);
        using MemoryStream all = new();
        await stream.CopyToAsync(all);
        return all.ToArray();
    }
}
