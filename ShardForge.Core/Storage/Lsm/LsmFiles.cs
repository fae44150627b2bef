using ShardForge.Common;
using ShardForge.Storage.Lsm.Cold;
using ShardForge.Storage.Lsm.Manifest;
using ShardForge.Storage.Lsm.Table;

namespace ShardForge.Storage.Lsm;

/// <summary>Manages the files in an engine's directory: their names, opening SSTables, and deleting obsolete files.</summary>
/// <remarks>
/// <code>
/// ENGINE, LOCK         see EngineMarker
/// CURRENT              names the manifest
/// CLOSED               where files ended at a clean close
/// MANIFEST-000001      edits
/// 000002.sst           an SSTable, or its stub (see ColdStub)
/// 000003.log           a write-ahead log
/// </code>
/// A file number is never reused. The next open deletes files that the manifest does not reference.
/// </remarks>
internal sealed class LsmFiles(
    IFileSystem fileSystem, string directory, BlockCache cache, LsmCounters counters, Action scheduleDeletes, LsmShared? shared = null)
    : TableStore
{
    private readonly Lock _gate = new();
    private readonly Queue<string> _obsolete = new();
    private readonly HashSet<string> _undeleted = new(StringComparer.Ordinal);

    public override IFileSystem FileSystem => fileSystem;

    public override DateTimeOffset Now => shared?.Cold?.Time.GetUtcNow() ?? default;

    public string Directory => directory;

    public static string TableName(ulong number) => $"{number:D6}.sst";

    /// <summary>Whether an id belongs to an externally written (ingested) SSTable. Such ids have the highest bit set.</summary>
    public static bool IsExternalTableId(ulong tableId) => tableId >> 63 != 0;

    /// <summary>Whether an external SSTable stores expiry times with its values, which the second highest bit of its id records.</summary>
    public static bool HasExpiry(ulong externalTableId) => (externalTableId >> 62 & 1) != 0;

    public static ulong ExternalTableId(ulong hash, bool hasExpiry) => (hash & ~(3UL << 62)) | (1UL << 63) | (hasExpiry ? 1UL << 62 : 0);

    public string TablePath(ulong number) => Path.Combine(directory, TableName(number));

    public string LogPath(ulong number) => Path.Combine(directory, Wal.WalFormat.FileName(number));

    public override TableReader OpenTable(TableFile table)
    {
        TableReader reader = TableReader.Open(OpenFile(table), table.Bytes, table.Summary.SmallestSequence, cache, counters);
        Invariant.Check(reader.Properties.Entries == table.Summary.Entries);
        return reader;
    }

    /// <summary>Opens an SSTable's file for reading. Behind a stub, that is a file with the bytes of its object.</summary>
    public IFile OpenFile(TableFile table)
    {
        IFile file = Open(table, shared is { DirectReads: true }, out _);
        if (shared is { DirectReads: true } && PhysicalFileSystem.IsBuffered(ColdFile.Of(file)?.StubFile ?? file.Beneath()))
            shared.IsDirectRefused = true;
        return file;
    }

    /// <summary>Checks that an SSTable of the manifest exists with its length, and finds out its age and whether it is a stub.</summary>
    public void Check(TableFile table)
    {
        using IFile file = Open(table, isDirect: false, out ColdStub? stub);
        table.Stub = stub;
        table.WrittenAt = Now;
        if (shared?.Cold is not null && fileSystem.IsPhysical()
            && new DateTimeOffset(File.GetLastWriteTimeUtc(file.Path)) is var written && written < table.WrittenAt)
            table.WrittenAt = written;
    }

    public override void CountQueuedReads(int count) => shared?.CountQueuedReads(count);

    public override void DeleteTable(TableFile table) => DeleteLater(TablePath(table.Number));

    public void DeleteLater(string path)
    {
        lock (_gate)
            _obsolete.Enqueue(path);
        scheduleDeletes();
    }

    /// <summary>Deletes the queued obsolete files. Blocks. The next open removes any that could not be deleted.</summary>
    public void DeleteObsolete()
    {
        while (true)
        {
            string? path;
            lock (_gate)
            {
                if (!_obsolete.TryDequeue(out path))
                    return;
            }

            try
            {
                fileSystem.Delete(path);
            }
            catch
            {
                lock (_gate)
                    _undeleted.Add(path);

                // The rest of the queue must not wait for the next obsolete file.
                scheduleDeletes();
                throw;
            }
        }
    }

    /// <summary>Tries again to delete an obsolete file, if that has failed before. Blocks. Returns the error if it fails again.</summary>
    public Exception? RetryDelete(string path)
    {
        lock (_gate)
        {
            if (!_undeleted.Contains(path))
                return null;
        }

        try
        {
            fileSystem.Delete(path);
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            return error;
        }

        lock (_gate)
            _undeleted.Remove(path);
        return null;
    }

    /// <summary>
    /// Checks the format versions of the manifest and of the newest SSTable, which is the one that a newer release would have written.
    /// </summary>
    /// <exception cref="ConfigurationException">The directory has a newer format.</exception>
    public static void CheckFormat(IFileSystem fileSystem, string directory)
    {
        ulong number = CurrentFile.Read(fileSystem, directory);
        (string Path, LsmFileKind Kind, ulong Number) newest = default;
        foreach ((string Path, LsmFileKind Kind, ulong Number) found in List(fileSystem, directory))
        {
            if (found.Kind == LsmFileKind.Manifest && found.Number == number)
            {
                using IFile manifest = fileSystem.Open(found.Path, FileOpenMode.Read);
                byte[] header = new byte[ManifestFormat.HeaderBytes];
                ManifestFormat.CheckHeader(found.Path, number, header.AsSpan(0, manifest.Read(header, 0)));
            }
            else if (found.Kind == LsmFileKind.Table && found.Number > newest.Number)
            {
                newest = found;
            }
        }

        if (newest.Path is null)
            return;
        using IFile table = ColdFile.Open(fileSystem, newest.Path, objects: null);
        if (ColdFile.Of(table) is null)
            TableFormat.ReadFooter(table, table.Length);
    }

    /// <summary>Lists the SSTables, logs and manifests in the directory, with their numbers.</summary>
    public List<(string Path, LsmFileKind Kind, ulong Number)> List() => List(fileSystem, directory);

    /// <summary>Lists the SSTables, logs and manifests in a directory that is not open.</summary>
    public static List<(string Path, LsmFileKind Kind, ulong Number)> List(IFileSystem fileSystem, string directory)
    {
        List<(string, LsmFileKind, ulong)> found = [];
        foreach (string path in fileSystem.ListFiles(directory))
        {
            string name = Path.GetFileName(path);
            if (name.EndsWith(".sst", StringComparison.Ordinal) && TryNumber(name.AsSpan(0, name.Length - 4), out ulong number))
                found.Add((path, LsmFileKind.Table, number));
            else if (name.EndsWith(".log", StringComparison.Ordinal) && TryNumber(name.AsSpan(0, name.Length - 4), out number))
                found.Add((path, LsmFileKind.Log, number));
            else if (name.StartsWith("MANIFEST-", StringComparison.Ordinal) && TryNumber(name.AsSpan(9), out number))
                found.Add((path, LsmFileKind.Manifest, number));
        }

        return found;
    }

    // A stub is always shorter than its SSTable, so a file of the right length needs no further look.
    private IFile Open(TableFile table, bool isDirect, out ColdStub? stub)
    {
        string path = TablePath(table.Number);
        if (!fileSystem.FileExists(path))
            throw new CorruptionException(path, 0, "the manifest names this table, and it is missing.");
        IFile file = isDirect ? fileSystem.Beneath().OpenDirect(path) : fileSystem.Beneath().Open(path, FileOpenMode.Read);
        try
        {
            long bytes = file.Length;
            stub = bytes >= table.Bytes ? null : ColdStub.TryRead(file);
            IFile stored = stub is null ? file : new ColdFile(file, stub, shared?.Cold);
            file = fileSystem.Unseal(stored);
            if ((bytes = file is SealedFile or ColdFile ? file.Length : bytes) != table.Bytes)
            {
                throw new CorruptionException(
                    path, bytes, $"the manifest says that this table has {table.Bytes:N0} bytes, and it has {bytes:N0}.");
            }

            return stub is null || shared?.Cold is not null ? file : throw stub.StoreIsNotSet();
        }
        catch
        {
            file.Dispose();
            throw;
        }
    }

    // The engine writes at least six digits, so "1.log" is somebody else's file.
    private static bool TryNumber(ReadOnlySpan<char> digits, out ulong number) =>
        ulong.TryParse(digits, System.Globalization.NumberStyles.None, System.Globalization.CultureInfo.InvariantCulture, out number)
        && digits.Length >= 6;
}

internal enum LsmFileKind
{
    Table,
    Log,
    Manifest,
}
