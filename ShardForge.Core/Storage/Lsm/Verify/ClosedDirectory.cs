using ShardForge.Common;
using ShardForge.Storage.Lsm.Manifest;
using ShardForge.Storage.Lsm.Table;
using ShardForge.Storage.Lsm.Wal;

namespace ShardForge.Storage.Lsm.Verify;

/// <summary>Locks the directory of an engine that is not open, and determines its live files as far as its metadata can be read.</summary>
internal sealed class ClosedDirectory : IDisposable
{
    private readonly IDisposable _lock;

    private ClosedDirectory(IFileSystem files, string path, IDisposable held)
    {
        Files = files;
        Path = path;
        _lock = held;
    }

    public IFileSystem Files { get; }

    public string Path { get; }

    /// <summary>Whether the values are stored with expiry times (TTL).</summary>
    public bool HasExpiry { get; private set; }

    /// <summary>The corruptions found in the marker, CURRENT and the manifest.</summary>
    public List<StorageDamage> Damage { get; } = [];

    /// <summary>The manifest's state, or null if it is unreadable and the live files are therefore unknown.</summary>
    public ManifestState? Manifest { get; private set; }

    /// <summary>The file lengths at the last clean close, or null if they are unknown.</summary>
    public CleanEnd? Clean { get; private set; }

    /// <summary>
    /// The live SSTables, ordered by number. Without a manifest, all SSTables in the directory, each with a null summary.
    /// </summary>
    public List<(int Level, ulong Number, TableSummary? Summary)> Tables { get; } = [];

    /// <summary>The numbers of the live logs, ascending.</summary>
    public List<ulong> Logs { get; } = [];

    /// <exception cref="ConfigurationException">The directory is missing, in use, of another engine or of a newer format.</exception>
    public static ClosedDirectory Open(IFileSystem files, string path)
    {
        // Check before locking, because locking creates a file.
        if (!files.FileExists(System.IO.Path.Combine(path, EngineMarker.FileName)))
            throw new ConfigurationException(
                "DataDirectory", $"{path} has no {EngineMarker.FileName} file, so it is not an engine directory. Nothing was changed.");
        string lockPath = System.IO.Path.Combine(path, EngineMarker.LockFileName);
        IDisposable held = files.TryLock(lockPath)
            ?? throw new ConfigurationException(
                "DataDirectory", $"{path} is in use: an engine or another process holds {lockPath}. Nothing was changed.");
        ClosedDirectory directory = new(files, path, held);
        try
        {
            directory.Read();
            return directory;
        }
        catch
        {
            held.Dispose();
            throw;
        }
    }

    public string TablePath(ulong number) => System.IO.Path.Combine(Path, LsmFiles.TableName(number));

    public string LogPath(ulong number) => System.IO.Path.Combine(Path, WalFormat.FileName(number));

    public void Dispose() => _lock.Dispose();

    private void Read()
    {
        Try(CheckMarker);
        List<(string Path, LsmFileKind Kind, ulong Number)> found = LsmFiles.List(Files, Path);
        ulong? current = null;
        if (Files.FileExists(System.IO.Path.Combine(Path, CurrentFile.Name)))
            Try(() => current = CurrentFile.Read(Files, Path));
        else if (found.TrueForAll(static file => file.Kind == LsmFileKind.Manifest))
            return;     // the first open was interrupted, and the next one starts over
        else
            Damage.Add(new(System.IO.Path.Combine(Path, CurrentFile.Name), 0, "it is missing."));

        // Without CURRENT the newest manifest is the best guess, because an old one is deleted once a newer one is live.
        current ??= found.Where(static file => file.Kind == LsmFileKind.Manifest).Select(static file => (ulong?)file.Number).Max();
        if (current is { } number)
            Try(() => Manifest = ManifestState.Read(Files, Path, number));
        Clean = CurrentFile.ReadClosed(Files, Path);
        if (Manifest is { } manifest)
        {
            if (Clean is { } clean && clean.ManifestNumber == manifest.Number && manifest.EndOffset < clean.ManifestEnd)
            {
                Damage.Add(new(System.IO.Path.Combine(Path, ManifestFormat.FileName(manifest.Number)), manifest.EndOffset,
                    $"valid edits end here, and there were {clean.ManifestEnd:N0} bytes when it was closed."));
                Manifest = null;
            }
        }

        ChooseFiles(found);
    }

    private void CheckMarker()
    {
        try
        {
            EngineMarker.Check(Files, Path, LsmEngine.EngineName, LsmEngine.FormatVersion);
        }
        catch (ConfigurationException error) when (error.Setting == "StorageEngine")
        {
            EngineMarker.Check(Files, Path, LsmEngine.ExpiringEngineName, LsmEngine.FormatVersion);
            HasExpiry = true;
        }
        catch (CorruptionException)
        {
            // Only the name tells that the values begin with an expiry time, and a repair must keep that.
            HasExpiry = EngineMarker.HasLengthOf(Files, Path, LsmEngine.ExpiringEngineName);
            throw;
        }
    }

    private void ChooseFiles(List<(string Path, LsmFileKind Kind, ulong Number)> found)
    {
        if (Manifest is not null)
            Tables.AddRange(Manifest.Tables.Select(static table => (table.Key.Level, table.Key.Number, (TableSummary?)table.Value)));
        else
            Tables.AddRange(
                found.Where(static file => file.Kind == LsmFileKind.Table).Select(static file => (0, file.Number, (TableSummary?)null)));
        Tables.Sort(static (left, right) => left.Number.CompareTo(right.Number));
        ulong firstLog = Manifest?.LogNumber ?? 0;
        Logs.AddRange(
            found.Where(file => file.Kind == LsmFileKind.Log && file.Number >= firstLog).Select(static file => file.Number).Order());
        if (Manifest is not null && Clean is { LogNumber: > 0 } clean && clean.LogNumber >= firstLog
            && clean.ManifestNumber == Manifest.Number && !Logs.Contains(clean.LogNumber))
            Damage.Add(new(LogPath(clean.LogNumber), 0, "the log is missing; it was there when the engine was closed."));
    }

    private void Try(Action read)
    {
        try
        {
            read();
        }
        catch (CorruptionException error)
        {
            Damage.Add(new(error.Path, error.Offset, error.Message));
        }
    }
}
