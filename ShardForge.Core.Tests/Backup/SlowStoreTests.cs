using ShardForge.Backup;
using ShardForge.Backup.Archive;
using ShardForge.Backup.Catalog;
using ShardForge.Backup.Restore;
using ShardForge.Backup.Sealing;
using ShardForge.Common;
using ShardForge.Testing;
using ShardForge.Tests.Encryption;
using ShardForge.Tests.Sql.SchemaChanges;
using static ShardForge.Tests.Backup.WrittenChain;

namespace ShardForge.Tests.Backup;

/// <summary>Tests the work on a chain while its store, its key service or its content answers late, in pieces or with an error.</summary>
public sealed class SlowStoreTests
{
    private static readonly BackupRetention s_one = new() { KeepCount = 1 };

    [Test]
    public async Task A_reader_of_a_chain_waits_for_each_request_and_never_takes_its_failure_for_damage(
        [Values("verify", "plan", "list", "archive")] string call)
    {
        WrittenChain chain = new();
        BackupEncryption key = BackupEncryption.FromKeyWrapper(new RemoteKey(chain));
        await chain.BackUpAsync(1, await chain.BackUpAsync(0, key: key), key: key);
        await chain.ArchiveAsync(0, 2, isFirst: true, key: key);
        await chain.ArchiveAsync(2, 3, key: key);
        await FailEachRequestAsync(chain, call switch
        {
            "verify" => async () => Assert.That((await Backups.VerifyAsync(chain, "c", BackupCheck.Content, key)).Problems, Is.Empty),
            "plan" => async () => Assert.That(
                (await new PlanSearch(await chain.ReadAsync(), KeyRange.All, key).FindNewestAsync(default)).Plan.Target,
                Is.EqualTo(Hour(3))),
            "list" => async () => Assert.That(await Backups.ListAsync(chain).CountAsync(), Is.EqualTo(2)),
            _ => async () => Assert.That(
                (await ArchiveBase.ReadAsync(chain.Catalog, new() { Chain = "c", Encryption = key }, Ours, default)).Restorable,
                Is.EqualTo(Hour(3))),
        });
    }

    [Test]
    public async Task Pruning_waits_for_each_mark_and_deletion_and_throws_its_failure()
    {
        WrittenChain chain = new();
        BackupEncryption key = BackupEncryption.FromKeyWrapper(new RemoteKey(chain));
        BackupManifest abandoned = await chain.DraftAsync(0), marked = await chain.BackUpAsync(1), old = await chain.BackUpAsync(2);
        BackupManifest kept = await chain.BackUpAsync(200, key: key);
        chain.Objects[$"c/pruned/{marked.Name}"] = [1];
        await FailEachRequestAsync(chain, () => Backups.PruneAsync(chain, "c", s_one with { Encryption = key }),
            async () => Assert.That((await Backups.VerifyAsync(chain, "c", BackupCheck.Files)).Problems, Is.Empty));
        Assert.That(chain.NamesOf(abandoned), Is.Empty);
        Assert.That(await chain.ListedAsync(), Is.EqualTo([kept.Name]));
        foreach (BackupManifest backup in new[] { marked, old })
            Assert.That(await chain.Catalog.PrunedSinceAsync("c", backup.Name, default), Is.Not.Null);
    }

    [Test]
    public async Task Pruning_says_that_backups_are_listed_again_only_once_they_are()
    {
        WrittenChain chain = new();
        await chain.BackUpAsync(0);
        await chain.BackUpAsync(1);
        BackupManifest last = await chain.BackUpAsync(2);
        await Backups.PruneAsync(chain, "c", s_one);
        chain.Lose(TableOf(last, 0));
        await FailEachRequestAsync(chain, async () =>
        {
            try
            {
                await Backups.PruneAsync(chain, "c", s_one);
                Assert.Fail("No listed backup restores.");
            }
            catch (CorruptionException error)
            {
                Assert.That(error.Message, Does.Contain("listed again"));
                Assert.That(await chain.ListedAsync(), Has.Length.EqualTo(3));
            }
        });
    }

    [Test]
    public async Task A_backup_or_a_segment_is_added_only_with_its_marker_and_never_has_a_marker_alone([Values] bool isSegment)
    {
        WrittenChain chain = new();
        BackupManifest next = await chain.DraftAsync(1, await chain.BackUpAsync(0));
        ArchiveSegment segment = new() { Cluster = Ours, After = Hour(0).Value, UpTo = Hour(1).Value, Objects = [] };
        int before = chain.Objects.Count;
        await FailEachRequestAsync(
            chain, () => isSegment ? chain.Catalog.AddSegmentAsync("c", segment, default) : chain.Catalog.AddAsync(next, default),
            async () => Assert.That((await Backups.VerifyAsync(chain, "c")).Problems, Is.Empty));
        Assert.That(chain.Objects, Has.Count.EqualTo(before + 2));
    }

    [Test]
    public async Task Content_that_arrives_late_and_in_pieces_is_encrypted_and_stored_whole()
    {
        byte[] plain = new byte[SealedFormat.FrameBytesMax + 1_000];
        new Random(1).NextBytes(plain);
        BackupKey key = await BackupKey.NewAsync(Key("k"), default);
        FolderObjectStore store = new("/backup", new InMemoryFileSystem());
        await using (EncryptingStream sealing = new(new Trickle(plain), key, "x"))
            await store.PutAsync("x", sealing);
        using MemoryStream stored = new();
        await using (Stream reading = await store.OpenReadAsync("x"))
            await reading.CopyToAsync(stored);
        Assert.That((await SealedBytes.OpenAsync(stored.ToArray(), key, "x", default)).SequenceEqual(plain));
    }

    [Test]
    public async Task A_write_whose_content_or_intermediate_sync_fails_leaves_the_old_object([Values] bool isSync)
    {
        FaultyFileSystem files = new();
        FolderObjectStore store = new("/backup", files);
        await store.PutAsync("x", new MemoryStream([1, 2, 3]));
        int syncs = 0;
        files.BeforeOperation = operation =>
        {
            if (isSync && operation.Kind == FileOperationKind.Flush && Interlocked.Increment(ref syncs) == 1)
                throw new IOException("The sync has failed.");
        };
        await using Stream content = isSync ? new MemoryStream(new byte[9 * 1024 * 1024]) : new Trickle(new byte[300_000], fails: true);
        await Assert.ThatAsync(() => store.PutAsync("x", content), Throws.TypeOf<IOException>());
        Assert.That(await store.ListAsync().ToListAsync(), Is.EqualTo([new StoredObject("x", 3)]));
        Assert.That(files.ListFiles(Path.GetFullPath("/backup/.incoming")), Is.Empty);
    }

    /// <summary>Runs a call on the same objects once for each request, which is held and then fails, and once undisturbed.</summary>
    private static async Task FailEachRequestAsync(WrittenChain chain, Func<Task> call, Func<Task>? afterFailure = null)
    {
        KeyValuePair<string, byte[]>[] whole = chain.Objects.ToArray();
        for (int failing = 1; ; failing++)
        {
            chain.Objects.Clear();
            Array.ForEach(whole, each => chain.Objects[each.Key] = each.Value);
            TaskCompletionSource<string> reached = new(TaskCreationOptions.RunContinuationsAsynchronously);
            TaskCompletionSource held = new(TaskCreationOptions.RunContinuationsAsynchronously);
            int left = failing;
            chain.Requesting = request => Interlocked.Decrement(ref left) == 0 && reached.TrySetResult(request)
                ? held.Task : Task.CompletedTask;
            Task running = call();
            await Task.WhenAny(running, reached.Task).WaitAsync(SqlCalls.Limit);
            if (!reached.Task.IsCompleted)
            {
                chain.Requesting = null;
                await running;
                Assert.That(failing, Is.GreaterThan(2));
                return;
            }

            await Task.Delay(2);
            Assert.That(running.IsCompleted, Is.False, await reached.Task);
            held.SetException(new IOException());
            await Assert.ThatAsync(() => running.WaitAsync(SqlCalls.Limit), Throws.TypeOf<IOException>(), await reached.Task);
            chain.Requesting = null;
            await (afterFailure?.Invoke() ?? Task.CompletedTask);
        }
    }

    /// <summary>A key service whose requests count as requests of the chain.</summary>
    private sealed class RemoteKey(WrittenChain chain) : IKeyWrapper
    {
        private readonly TestKey _key = new("remote");

        public string KeyName => _key.KeyName;

        public ValueTask<byte[]> WrapAsync(ReadOnlyMemory<byte> key, CancellationToken cancellationToken = default) =>
            _key.WrapAsync(key, cancellationToken);

        public async ValueTask<byte[]> UnwrapAsync(ReadOnlyMemory<byte> wrapped, CancellationToken cancellationToken = default)
        {
            await (chain.Requesting?.Invoke("unwrap") ?? Task.CompletedTask);
            return await _key.UnwrapAsync(wrapped, cancellationToken);
        }
    }

    private sealed class Trickle(byte[] content, bool fails = false) : ReadOnlyStream
    {
        private int _at;

        public override async ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default)
        {
            await Task.Delay(1, cancellationToken);
            int bytes = Math.Min(Math.Min(buffer.Length, 99_999), content.Length - _at);
            content.AsMemory(_at, bytes).CopyTo(buffer);
            _at += bytes;
            return bytes == 0 && fails ? throw new IOException("The connection was lost.") : bytes;
        }
    }
}
