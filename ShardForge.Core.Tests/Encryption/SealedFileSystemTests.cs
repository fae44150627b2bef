using System.Buffers.Binary;
using ShardForge.Common;
using ShardForge.Testing;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Encryption;

/// <summary>Files under several data keys, and what a purge needs from the file system that encrypts them.</summary>
public sealed class SealedFileSystemTests
{
    private static readonly DataKey s_old = DataKey.New(), s_new = DataKey.New();

    [Test]
    public void A_file_that_the_keys_do_not_fit_is_refused_and_closed()
    {
        InMemoryFileSystem stored = new();
        DurableFile.Write(With(stored, s_old), "/other", "text"u8);
        DurableFile.Write(stored, "/plain", "SFDSKMAP and more"u8);
        byte[] header = SealedLayout.NewHeader(s_new.Id);
        header[8] = 2;
        BinaryPrimitives.WriteUInt32LittleEndian(header.AsSpan(36), Crc32C.Compute(header.AsSpan(0, 36)));
        DurableFile.Write(stored, "/newer", header);

        foreach ((string path, string text) in
            new[] { ("/other", DataKey.NameOf(s_old.Id)), ("/plain", "is not encrypted"), ("/newer", "encryption format 2") })
        {
            using CachedFile file = new(stored.Open(path, FileOpenMode.Read));
            Assert.That(() => With(stored, s_new).Unseal(file), Throws.InstanceOf<ConfigurationException>().With.Message.Contains(text));
            Assert.That(file.IsClosed, path);
        }
    }

    [Test]
    public void Plain_bytes_are_data_only_while_plain_files_are_allowed_and_an_empty_file_is_always_sealed([Values] bool allowsPlain)
    {
        InMemoryFileSystem stored = new();
        SealedFileSystem files = new(stored, new KeyRing([s_new], allowsPlain));
        DurableFile.Write(stored, "/plain", "no magic number"u8);
        Assert.That(Read(files, "/plain"), Is.EqualTo(allowsPlain ? "no magic number" : ""));

        stored.Open("/empty", FileOpenMode.CreateNew).Dispose();
        using (IFile file = files.Open("/empty", FileOpenMode.ReadWrite))
            file.Write("secret"u8, 0);
        Assert.That((KeyOf(stored, "/empty"), Read(files, "/empty")), Is.EqualTo((s_new.Id, "secret")));
    }

    [Test]
    public void A_walk_learns_of_every_new_name_and_waits_for_one_that_is_being_given()
    {
        FaultyFileSystem stored = new();
        SealedFileSystem files = With(stored, s_new);
        files.CreateDirectory("/d");
        DurableFile.Write(files, "/d/before", [1]);
        files.Names.Start();
        List<string> seen = [];
        stored.BeforeOperation = operation =>
        {
            if (operation.Kind is FileOperationKind.Write or FileOperationKind.Rename or FileOperationKind.Link)
                seen.Add(files.Names.TryTake(out string? path) ? path ?? "wait" : "end");
        };
        foreach ((string path, Action give) in new (string, Action)[]
        {
            ("/d/a", () => files.Open("/d/a", FileOpenMode.CreateNew).Dispose()),
            ("/d/b.sst", () => files.Rename("/d/a", "/d/b.sst")),
            ("/d/c", () => files.Rename("/d/b.sst", "/d/c")),
            ("/d/link", () => files.HardLink("/d/c", "/d/link")),
            ("/e", () => files.RenameDirectory("/d", "/e")),
        })
        {
            seen.Clear();
            give();
            Assert.That(seen, Is.EqualTo(["wait"]), path);
            Assert.That((files.Names.TryTake(out string? taken), taken), Is.EqualTo((true, path)));
            Assert.That(files.Names.TryTake(out _), Is.False, path);
        }
    }

    [Test]
    public void A_truncated_file_does_not_return_under_its_old_key_after_a_power_cut()
    {
        for (int seed = 0; seed < 20; seed++)
        {
            FaultyFileSystem stored = WithOldFile();
            With(stored, s_old, s_new).Open("/d/f", FileOpenMode.CreateOrTruncate).Dispose();
            stored.PowerCut(seed);
            Assert.That(KeyOf(stored, "/d/f"), Is.EqualTo(s_new.Id), $"seed {seed}");
        }
    }

    [Test]
    public void A_file_whose_header_finds_the_disk_full_can_be_created_again()
    {
        FaultyFileSystem stored = new();
        SealedFileSystem files = With(stored, s_new);
        stored.FailWhen(static operation => operation.Kind == FileOperationKind.Write, FileFault.DiskFull);
        Assert.Throws<IOException>(() => files.Open("/f", FileOpenMode.CreateNew));
        Assert.That(stored.FileExists("/f"), Is.False);
    }

    [Test]
    public void A_resealed_file_has_the_newest_key_and_survives_a_power_cut()
    {
        for (int seed = 0; seed < 20; seed++)
        {
            FaultyFileSystem stored = WithOldFile();
            With(stored, s_old, s_new).Reseal("/d/f");
            stored.FlushDirectory("/d");
            stored.PowerCut(seed);
            Assert.That((Read(With(stored, s_new), "/d/f"), stored.ListFiles("/d").Count), Is.EqualTo(("old", 1)), $"seed {seed}");
        }
    }

    [Test]
    public async Task Resealing_does_not_undo_what_the_owner_of_the_file_does_meanwhile([Values] bool deletes)
    {
        FaultyFileSystem stored = WithOldFile();
        SealedFileSystem files = With(stored, s_old, s_new);
        DurableFile.Write(files, "/d/f.new", "new"u8);
        Task? owner = null;
        stored.BeforeOperation = operation =>
        {
            if (operation.Kind != FileOperationKind.Flush || owner is not null)
                return;
            owner = Task.Run(deletes ? () => files.Delete("/d/f") : () => files.Rename("/d/f.new", "/d/f"));
            Thread.Sleep(100);
        };
        await Task.Run(() => files.Reseal("/d/f"));
        await owner!;
        Assert.That(files.FileExists("/d/f") ? Read(files, "/d/f") : null, Is.EqualTo(deletes ? null : "new"));
    }

    [Test]
    public void A_renewed_file_has_the_newest_key_and_nothing_of_its_last_page()
    {
        InMemoryFileSystem stored = new();
        SealedFileSystem files = With(stored, s_old);
        using SealedFile file = (SealedFile)files.Open("/f", FileOpenMode.CreateNew);
        file.Write("secret"u8, 0);
        files.Keys = new([s_old, s_new], AllowsPlain: false);
        file.Renew();
        file.Write("!"u8, 6);
        Assert.That(Read(With(stored, s_new), "/f"), Is.EqualTo("\0\0\0\0\0\0!"));
    }

    [Test]
    public void A_read_that_must_not_block_declines_a_damaged_page_in_any_run_and_bytes_that_are_not_cached()
    {
        InMemoryFileSystem stored = new();
        SealedFileSystem files = With(stored, s_new);
        byte[] bytes = new byte[130 * SealedLayout.DataBytes], found = new byte[bytes.Length];
        new Random(1).NextBytes(bytes);
        DurableFile.Write(files, "/f", bytes);
        using CachedFile raw = new(stored.Open("/f", FileOpenMode.ReadWrite));
        using SealedFile file = (SealedFile)files.Unseal(raw);
        Assert.That(file.TryReadNow(found, 0) && found.SequenceEqual(bytes));
        raw.IsCached = false;
        Assert.That(file.TryReadNow(found, 0), Is.False);
        raw.IsCached = true;
        raw.Write("damage"u8, SealedLayout.OffsetOfPage(0) + 100);
        Assert.That(file.TryReadNow(found, 0), Is.False);
    }

    [Test]
    public async Task Queued_reads_mix_plain_and_sealed_files_and_report_an_error()
    {
        FaultyFileSystem stored = WithOldFile();
        SealedFileSystem files = new(stored, new KeyRing([s_old], AllowsPlain: true));
        DurableFile.Write(stored, "/d/plain", "plain"u8);
        using IFile plain = files.Open("/d/plain", FileOpenMode.Read), sealedFile = files.OpenDirect("/d/f");
        FileRead[] reads = [new(plain, 1, new byte[9]), new(sealedFile, 0, new byte[9]), new(sealedFile, 1, new byte[1])];
        int[] counts = new int[3];
        await files.ReadAsync(reads, counts);
        Assert.That(reads.Select((read, i) => Text(read.Buffer[..counts[i]].ToArray())), Is.EqualTo(["lain", "old", "l"]));

        stored.FailWhen(static operation => operation.Kind == FileOperationKind.Read);
        await Assert.ThatAsync(() => files.ReadAsync(reads, counts), Throws.InstanceOf<IOException>());
    }

    private static SealedFileSystem With(IFileSystem stored, params DataKey[] keys) => new(stored, new KeyRing(keys, AllowsPlain: false));

    private static FaultyFileSystem WithOldFile()
    {
        FaultyFileSystem stored = new();
        DurableDirectory.Create(stored, "/d");
        DurableFile.Write(With(stored, s_old), "/d/f", "old"u8);
        stored.FlushDirectory("/d");
        return stored;
    }

    private static string? Read(SealedFileSystem files, string path)
    {
        using IFile file = files.Open(path, FileOpenMode.Read);
        byte[] bytes = new byte[100];
        return Text(bytes[..file.Read(bytes, 0)]);
    }

    private static ulong KeyOf(IFileSystem stored, string path)
    {
        using IFile file = stored.Open(path, FileOpenMode.Read);
        SealedLayout.ReadHeader(file, new byte[SealedLayout.HeaderUsedBytes], out ulong id);
        return id;
    }

    private sealed class CachedFile(IFile inner) : IFile, INonBlockingFile
    {
        public bool IsClosed { get; private set; }

        public bool IsCached { get; set; } = true;

        public string Path => inner.Path;

        public long Length => inner.Length;

        public int Read(Span<byte> buffer, long offset) => inner.Read(buffer, offset);

        public bool TryReadNow(Span<byte> buffer, long offset) => IsCached && Read(buffer, offset) == buffer.Length;

        public void DisableReadAhead() => throw new NotSupportedException();

        public void Write(ReadOnlySpan<byte> bytes, long offset) => inner.Write(bytes, offset);

        public void SetLength(long bytes) => inner.SetLength(bytes);

        public void Preallocate(long bytes) => inner.Preallocate(bytes);

        public void Flush() => inner.Flush();

        public IMappedRegion Map(long bytes) => inner.Map(bytes);

        public void Dispose()
        {
            IsClosed = true;
            inner.Dispose();
        }
    }
}
