using ShardForge.Common;
using ShardForge.Storage.Lsm.Cold;
using ShardForge.Testing;

namespace ShardForge.Tests.Cold;

/// <summary>Tests the local file that caches chunks of cold SSTables.</summary>
public sealed class ColdCacheTests
{
    private const int Chunk = ColdStub.ChunkBytes;
    private static readonly string s_path = Path.GetFullPath("/cache/chunks");

    [Test]
    public void A_full_cache_keeps_the_chunk_that_is_in_use([Range(0, 2)] int used)
    {
        using ColdCache cache = new(new InMemoryFileSystem(), s_path, 3 * Chunk, static () => true);
        foreach (int chunk in new[] { 0, 0, 1, 2 })
            Add(cache, chunk);
        Assert.That(Cached(cache), Is.EqualTo(new[] { 0, 1, 2 }));
        for (int chunk = 3; chunk < 8; chunk++)
        {
            Assert.That(Reads(cache, used));
            Add(cache, chunk);
            Assert.That(Cached(cache), Has.Length.EqualTo(3).And.Contain(used).And.Contain(chunk));
        }

        Assert.That(Cached(cache).All(chunk => Reads(cache, chunk)));
        Add(cache, 8);
        Assert.That(Reads(cache, 8), "a new chunk gets a slot even if all others were used");
    }

    [Test]
    public void The_file_grows_only_while_the_disk_has_room_and_is_deleted_when_the_cache_is_cleared()
    {
        InMemoryFileSystem files = new();
        bool hasRoom = true;
        using ColdCache cache = new(files, s_path, 3 * Chunk, () => hasRoom);
        Add(cache, 0);
        hasRoom = false;
        Add(cache, 1);
        Assert.That((cache.Bytes, Cached(cache).Single()), Is.EqualTo(((long)Chunk, 1)));

        cache.Clear();
        Add(cache, 2);
        Assert.That((cache.Bytes, Cached(cache).Length, files.FileExists(s_path)), Is.EqualTo((0L, 0, false)));

        hasRoom = true;
        Add(cache, 1);
        Assert.That(Reads(cache, 1));
        cache.Dispose();
        Add(cache, 2);
        Assert.That((cache.Bytes, Cached(cache).Length), Is.EqualTo(((long)Chunk, 0)));
    }

    [Test]
    public async Task A_chunk_that_cannot_be_read_is_a_miss_and_can_be_cached_again(
        [Values("error", "denied", "short", "changed")] string damage, [Values] bool isQueued)
    {
        FaultyFileSystem files = new();
        using ColdCache cache = new(files, s_path, Chunk, static () => true);
        Add(cache, 0);
        using (IFile file = files.Open(s_path, FileOpenMode.ReadWrite))
        {
            if (damage == "short")
                file.SetLength(8_192);
            else if (damage == "changed")
                file.Write([(byte)~BytesOf(0)[8_500]], 8_500);
            else
                files.FailWhen(static step => step.Kind == FileOperationKind.Read, damage == "error" ? FileFault.Error : FileFault.Denied);
        }

        Assert.That(isQueued ? await cache.TryReadAsync(("a", 0), 4_000, new byte[5_000]) : Reads(cache, 0), Is.False);
        Assert.That(Cached(cache), Is.Empty);
        Add(cache, 0);
        Assert.That(Reads(cache, 0));
    }

    [Test]
    public void A_slot_is_neither_read_nor_given_away_before_its_write_has_succeeded()
    {
        FaultyFileSystem files = new();
        using ColdCache cache = new(files, s_path, Chunk, static () => true);
        files.FailWhen(static step => step.Kind == FileOperationKind.Write, FileFault.DiskFull);
        Add(cache, 0);
        Assert.That(Cached(cache), Is.Empty);

        int[]? meanwhile = null;
        files.BeforeOperation = _ =>
        {
            files.BeforeOperation = null;
            Add(cache, 2);
            meanwhile = Cached(cache);
        };
        Add(cache, 1);
        Assert.That(meanwhile, Is.Empty);
        Assert.That(Reads(cache, 1));
    }

    private static byte[] BytesOf(int chunk)
    {
        byte[] bytes = new byte[10_000];
        new Random(chunk).NextBytes(bytes);
        return bytes;
    }

    private static void Add(ColdCache cache, int chunk) => cache.Add(("a", chunk), BytesOf(chunk));

    private static int[] Cached(ColdCache cache) => [.. Enumerable.Range(0, 9).Where(chunk => cache.Contains(("a", chunk)))];

    // The range touches all three pages of the chunk.
    private static bool Reads(ColdCache cache, int chunk)
    {
        byte[] target = new byte[5_000];
        bool isHit = cache.TryRead(("a", chunk), 4_000, target, mayBlock: true);
        Assert.That(!isHit || target.AsSpan().SequenceEqual(BytesOf(chunk).AsSpan(4_000, 5_000)));
        return isHit;
    }
}
