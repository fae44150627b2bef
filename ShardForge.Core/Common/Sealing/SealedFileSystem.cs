using System.Buffers;

namespace ShardForge.Common;

/// <summary>Encrypts every file that is created through it (encryption at rest). Names and sizes of files stay readable.</summary>
/// <remarks>
/// Each file names its key in its own header (<see cref="SealedLayout"/>), so renames and hard links need nothing. New files get the newest
/// key. A plain file is read and appended to as it is, for as long as the ring allows such files.
/// </remarks>
internal sealed class SealedFileSystem(IFileSystem stored, KeyRing keys) : IFileSystem, IVolumes
{
    // Small files, whose names have no extension, are replaced by a rename. That must not fall between the two steps of Reseal.
    private readonly Lock _smallFiles = new();
    private volatile KeyRing _keys = keys;

    /// <summary>The file system beneath, which has the encrypted bytes.</summary>
    public IFileSystem Stored => stored;

    /// <summary>The data keys. A key must be durable before it is added.</summary>
    public KeyRing Keys { get => _keys; set => _keys = value; }

    /// <summary>The paths at which a file under an old key can appear while a purge looks for the last ones.</summary>
    public NameWatch Names { get; } = new();

    /// <summary>
    /// Creates a file system for temporary files. Its key stays in memory, so nobody can read what a crash leaves behind.
    /// </summary>
    public static SealedFileSystem Temporary(IFileSystem stored) => new(stored, new KeyRing([DataKey.New()], AllowsPlain: false));

    /// <exception cref="ConfigurationException">The file is under a key that the ring does not have.</exception>
    public IFile Open(string path, FileOpenMode mode)
    {
        if (mode is FileOpenMode.Read or FileOpenMode.ReadWrite)
            return Unseal(stored.Open(path, mode));
        bool replacesOlder = mode == FileOpenMode.CreateOrTruncate && _keys.HasOlder && stored.FileExists(path);
        SealedFile file = new(this, stored.Open(path, mode), cipher: null);
        try
        {
            file.Renew();

            // Otherwise a power failure could bring back the old content after a purge has dropped its key.
            if (replacesOlder)
                file.Flush();
            return file;
        }
        catch (Exception error)
        {
            file.Dispose();
            if (mode == FileOpenMode.CreateNew && Faults.IsTransient(error))
                stored.Delete(path);
            throw;
        }
    }

    public IFile OpenDirect(string path) => Unseal(stored.OpenDirect(path));

    /// <summary>Returns a view of a stored file's data, which owns that file. The file is disposed if this fails.</summary>
    /// <exception cref="ConfigurationException">The file is under a key that the ring does not have.</exception>
    public IFile Unseal(IFile file)
    {
        try
        {
            KeyRing ring = _keys;
            Span<byte> header = stackalloc byte[SealedLayout.HeaderUsedBytes];
            return SealedLayout.ReadHeader(file, header, out ulong keyId) switch
            {
                StoredKind.Sealed => new SealedFile(
                    this, file, new PageCipher(ring.Find(keyId) ?? _keys.Find(keyId) ?? throw UnknownKey(file.Path, keyId), header)),
                StoredKind.Plain or StoredKind.Unknown when ring.AllowsPlain => file,
                StoredKind.Plain => throw new ConfigurationException("Encryption",
                    $"{file.Path} is not encrypted, but all files of this node are. It is from another node, or from before a purge. "
                    + "Put the node's own file back. Nothing was changed."),
                _ => new SealedFile(this, file, cipher: null),
            };
        }
        catch
        {
            file.Dispose();
            throw;
        }
    }

    /// <summary>Gives a stored file a new header under the newest key, and returns the cipher of its pages.</summary>
    public PageCipher WriteHeader(IFile file)
    {
        using NameWatch.Change change = Names.Begin(file.Path);
        DataKey key = _keys.Newest;
        byte[] header = SealedLayout.NewHeader(key.Id);
        file.Write(header, 0);
        return new PageCipher(key, header);
    }

    /// <summary>Replaces a small file with a copy under the newest key. Its owner may replace or delete it at the same time.</summary>
    public void Reseal(string path)
    {
        lock (_smallFiles)
        {
            byte[] bytes;
            using (IFile file = Open(path, FileOpenMode.Read))
            {
                bytes = new byte[file.Length];
                Array.Resize(ref bytes, file.Read(bytes, 0));
            }

            DurableFile.Write(this, $"{path}.resealed.new", bytes);
            stored.Rename($"{path}.resealed.new", path);
        }
    }

    public Task ReadAsync(ReadOnlyMemory<FileRead> reads, Memory<int> bytesRead)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(bytesRead.Length, reads.Length, nameof(bytesRead));
        FileRead[] beneath = reads.ToArray();
        byte[]?[] buffers = new byte[beneath.Length][];
        for (int i = 0; i < beneath.Length; i++)
        {
            if (beneath[i] is not { File: SealedFile file, Offset: >= 0 } read)
                continue;
            (long offset, long end) = SealedLayout.StoredRange(read.Offset, read.Offset + read.Buffer.Length);
            buffers[i] = ArrayPool<byte>.Shared.Rent((int)(end - offset));
            beneath[i] = new(file.Stored, offset, buffers[i].AsMemory(0, (int)(end - offset)));
        }

        Task reading = DecryptAsync(stored.ReadAsync(beneath, bytesRead), reads, buffers, bytesRead);

        // An abandoned read-ahead is never awaited, and must not raise UnobservedTaskException in the host.
        reading.ConfigureAwait(false).GetAwaiter().UnsafeOnCompleted(() => _ = reading.Exception);
        return reading;
    }

    public void Rename(string path, string newPath)
    {
        using NameWatch.Change change = Names.Begin(newPath);
        if (Path.HasExtension(newPath))
        {
            stored.Rename(path, newPath);
            return;
        }

        lock (_smallFiles)
            stored.Rename(path, newPath);
    }

    public void RenameDirectory(string path, string newPath)
    {
        using (Names.Begin(newPath))
            stored.RenameDirectory(path, newPath);
    }

    public void HardLink(string path, string newPath)
    {
        using (Names.Begin(newPath))
            stored.HardLink(path, newPath);
    }

    public bool FileExists(string path) => stored.FileExists(path);

    public bool DirectoryExists(string path) => stored.DirectoryExists(path);

    public void CreateDirectory(string path) => stored.CreateDirectory(path);

    public IReadOnlyList<string> ListFiles(string path) => stored.ListFiles(path);

    public IReadOnlyList<string> ListDirectories(string path) => stored.ListDirectories(path);

    public void Delete(string path)
    {
        if (Path.HasExtension(path))
        {
            stored.Delete(path);
            return;
        }

        lock (_smallFiles)
            stored.Delete(path);
    }

    public void DeleteDirectory(string path) => stored.DeleteDirectory(path);

    public void FlushDirectory(string path) => stored.FlushDirectory(path);

    public IDisposable? TryLock(string path) => stored.TryLock(path);

    public long GetFreeBytes(string path) => stored.GetFreeBytes(path);

    public VolumeTraits GetTraits(string directory) => stored.TraitsOf(directory) with { MapsAgree = false };

    public long? GetTotalBytes(string directory) => stored.TotalBytesOf(directory);

    private static async Task DecryptAsync(Task reading, ReadOnlyMemory<FileRead> reads, byte[]?[] buffers, Memory<int> bytesRead)
    {
        await reading.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        for (int i = 0; i < buffers.Length; i++)
        {
            if (buffers[i] is not { } pages)
                continue;
            FileRead read = reads.Span[i];
            if (bytesRead.Span[i] is > 0 and int bytes)
                bytesRead.Span[i] = ((SealedFile)read.File).Decrypt(pages.AsSpan(0, bytes), read.Buffer.Span, read.Offset, out _);
            ArrayPool<byte>.Shared.Return(pages);
        }

        await reading.ConfigureAwait(false);
    }

    private static ConfigurationException UnknownKey(string path, ulong keyId) => new("Encryption",
        $"{path} is encrypted with the data key {DataKey.NameOf(keyId)}, which the node's file 'keys' does not have. One of the two is "
        + "from another node, or from another time. Put the node's own files back. Nothing was changed.");
}
