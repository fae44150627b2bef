using System.Buffers.Binary;
using ShardForge.Common;
using ShardForge.Metadata.Group;

namespace ShardForge.Metadata.Formats;

/// <summary>
/// A small, checksummed file that is replaced atomically: write a temporary file, fsync, rename, and fsync the directory. A crash leaves
/// the old or the new content.
/// </summary>
/// <remarks><code>
/// file | magic 8 | format version 4 | content bytes 4 | crc 4 | content |        little-endian
///   crc   CRC-32C of the preceding fields and the content
/// </code>
/// The magic number identifies the content: <see cref="FormationMagic"/> and <see cref="TopologyMagic"/> files use
/// <see cref="ClusterStateCodec"/>, and an <see cref="ImageMagic"/> file holds a <see cref="MetadataImage"/>.
/// <para>An asynchronous save runs on its own thread, because it blocks on the disk. Saves of one path must not overlap. The only format
/// version is 1.</para>
/// </remarks>
internal static class MetadataFile
{
    /// <summary>"SFFORMED": the formation record (R37). Its presence makes a node a member, and it is never rewritten.</summary>
    public const ulong FormationMagic = 0x44454D524F464653;

    /// <summary>
    /// "SFTOPOLO": a cache of the last known cluster state, from which a restarted node finds its peers. Losing it is harmless.
    /// </summary>
    public const ulong TopologyMagic = 0x4F4C4F504F544653;

    /// <summary>"SFMETAIM": the applied state of a metadata group replica.</summary>
    public const ulong ImageMagic = 0x4D494154454D4653;

    public const string FormationName = "formation", TopologyName = "topology", ImageName = "meta";

    private const uint FormatVersion = 1;
    private const int VersionAt = 8, LengthAt = 12, CrcAt = 16, HeaderBytes = 20;

    /// <summary>Returns the file's content, or null if the file does not exist.</summary>
    /// <exception cref="CorruptionException">The file is corrupt.</exception>
    /// <exception cref="ConfigurationException">The file has a newer format.</exception>
    public static byte[]? TryLoad(IFileSystem fileSystem, string path, ulong magic)
    {
        if (!fileSystem.FileExists(path))
            return null;
        using IFile file = fileSystem.Open(path, FileOpenMode.Read);
        long length = file.Length;
        if (length is < HeaderBytes or > int.MaxValue)
            throw new CorruptionException(path, 0, $"{length:N0} bytes is not a valid size for a metadata file.");
        byte[] bytes = new byte[length];
        if (file.Read(bytes, 0) != bytes.Length)
            throw new CorruptionException(path, 0, $"fewer than its {length:N0} bytes could be read.");
        return Check(path, magic, bytes);
    }

    /// <summary>Verifies a file's header and checksum, and returns its content.</summary>
    private static byte[] Check(string path, ulong magic, byte[] bytes)
    {
        ulong storedMagic = BinaryPrimitives.ReadUInt64LittleEndian(bytes);
        if (storedMagic != magic)
            throw new CorruptionException(path, 0, $"starts with {storedMagic:x16}, not with {magic:x16}.");
        uint version = BinaryPrimitives.ReadUInt32LittleEndian(bytes.AsSpan(VersionAt));
        uint stored = BinaryPrimitives.ReadUInt32LittleEndian(bytes.AsSpan(CrcAt));
        uint computed = Checksum(bytes);
        if (stored != computed)
            throw new CorruptionException(path, 0, $"CRC-32C stored {stored:x8}, computed {computed:x8}.");
        if (version != FormatVersion)
            throw new ConfigurationException("DataDirectory",
                $"{path} has format {version}; this build reads format {FormatVersion}. Nothing was changed.");
        return BinaryPrimitives.ReadUInt32LittleEndian(bytes.AsSpan(LengthAt)) == bytes.Length - HeaderBytes
            ? bytes[HeaderBytes..]
            : throw new CorruptionException(path, LengthAt,
                $"the content has {bytes.Length - HeaderBytes:N0} bytes, but the header says otherwise.");
    }

    private static byte[] Frame(string path, ulong magic, ReadOnlySpan<byte> content)
    {
        byte[] bytes = new byte[HeaderBytes + content.Length];
        BinaryPrimitives.WriteUInt64LittleEndian(bytes, magic);
        BinaryPrimitives.WriteUInt32LittleEndian(bytes.AsSpan(VersionAt), FormatVersion);
        BinaryPrimitives.WriteUInt32LittleEndian(bytes.AsSpan(LengthAt), (uint)content.Length);
        content.CopyTo(bytes.AsSpan(HeaderBytes));
        BinaryPrimitives.WriteUInt32LittleEndian(bytes.AsSpan(CrcAt), Checksum(bytes));
        Invariant.Check(Check(path, magic, bytes).Length == content.Length);
        return bytes;
    }

    /// <summary>Replaces the content in place and without an fsync, for a file whose reader can do without it.</summary>
    public static void Overwrite(IFileSystem fileSystem, string path, ulong magic, ReadOnlySpan<byte> content)
    {
        byte[] bytes = Frame(path, magic, content);
        using IFile file = fileSystem.Open(path, fileSystem.FileExists(path) ? FileOpenMode.ReadWrite : FileOpenMode.CreateNew);
        file.Write(bytes, 0);
        if (file.Length > bytes.Length)
            file.SetLength(bytes.Length);
    }

    /// <summary>Replaces the file's content, and blocks until that is durable.</summary>
    public static void Save(IFileSystem fileSystem, string path, ulong magic, ReadOnlySpan<byte> content)
    {
        byte[] bytes = Frame(path, magic, content);
        string directory = Path.GetDirectoryName(path)!;
        string beside = path + ".new";
        DurableFile.Write(fileSystem, beside, bytes);

        // A crash before the rename leaves the old content and a temporary file that the next save overwrites. A crash after it leaves
        // either content.
        fileSystem.Rename(beside, path);
        fileSystem.FlushDirectory(directory);
    }

    /// <summary>Runs <see cref="Save"/> on a new thread.</summary>
    public static Task SaveAsync(IFileSystem fileSystem, string path, ulong magic, byte[] content, string threadName)
    {
        TaskCompletionSource saved = new(TaskCreationOptions.RunContinuationsAsynchronously);
        Thread thread = LastResort.NewThread(threadName, () =>
        {
            try
            {
                Save(fileSystem, path, magic, content);
                saved.SetResult();
            }
            catch (Exception error)
            {
                saved.SetException(error);
            }
        });
        thread.UnsafeStart();
        return saved.Task;
    }

    private static uint Checksum(ReadOnlySpan<byte> bytes) => Crc32C.Append(Crc32C.Compute(bytes[..CrcAt]), bytes[HeaderBytes..]);
}
