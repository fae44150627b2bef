using System.Diagnostics;
using ShardForge.Common;

namespace ShardForge.Consensus.Snapshots;

/// <summary>Writes a snapshot that arrives in chunks into the directory of a generation that is not current yet.</summary>
/// <remarks>
/// Chunks arrive in order, one file after another. A chunk is repeated at once if its response was lost. All methods run on the thread of
/// <see cref="SnapshotFileThread"/>. A crash leaves a directory that no log record names, which the next open removes (R33).
/// </remarks>
internal sealed class IncomingSnapshot(ReplicaId sender, long transfer, LogIndex index, Term term, long generation, string directory)
{
    private readonly HashSet<string> _directories = [directory];
    private IFile? _file;
    private ISnapshotImport? _import;
    private string _name = "";
    private long _offset;
    private bool _isInstalling;

    public LogIndex Index { get; } = index;

    public Term Term { get; } = term;

    public long Generation { get; } = generation;

    public string Directory { get; } = directory;

    /// <summary>For a snapshot from another storage engine, the converter that takes its stream, which is sent as one file.</summary>
    public ISnapshotConverter? Converter { get; init; }

    /// <summary>The <see cref="Stopwatch"/> time at which the transfer began.</summary>
    public long BegunAt { get; } = Stopwatch.GetTimestamp();

    /// <summary>Whether the install is under way. The log may name the directory at any moment, so nobody else may delete it.</summary>
    public bool IsInstalling { get => Volatile.Read(ref _isInstalling); set => Volatile.Write(ref _isInstalling, value); }

    public long Bytes { get; private set; }

    public int FileCount { get; private set; }

    public uint Crc { get; private set; }

    public bool Is(ReplicaId from, long number) => from == sender && number == transfer;

    /// <summary>Creates the directory, or empties it.</summary>
    public void Prepare(IFileSystem files)
    {
        files.DeleteDirectory(Directory);
        DurableDirectory.Create(files, Directory);
    }

    /// <exception cref="InvalidDataException">The chunk is out of order, or its file name points outside the directory.</exception>
    public void Write(IFileSystem files, string name, long offset, ReadOnlySpan<byte> bytes, bool isLastOfFile)
    {
        if (name == _name && offset + bytes.Length == _offset)
            return;         // a repeated chunk
        if (_file is null && _import is null)
            Begin(files, name);
        if (name != _name || offset != _offset)
            throw new InvalidDataException($"Snapshot chunk out of order: got {name} at {offset:N0}, expected {_name} at {_offset:N0}.");
        _file?.Write(bytes, offset);
        _import?.Write(bytes);
        _offset += bytes.Length;
        Bytes += bytes.Length;
        Crc = Crc32C.Append(Crc, bytes);
        if (!isLastOfFile)
            return;
        _file?.Flush();
        _import?.Complete();
        Close();
        FileCount++;
    }

    /// <summary>Fsyncs the directories. Each file was already fsynced after its last chunk.</summary>
    public void Complete(IFileSystem files)
    {
        if (_file is not null || _import is not null)
            throw new InvalidDataException($"The snapshot is incomplete: it ends in the middle of file {_name}.");
        foreach (string filled in _directories)
            files.FlushDirectory(filled);
        if (Path.GetDirectoryName(Directory) is { Length: > 0 } parent)
            files.FlushDirectory(parent);
    }

    public void Close()
    {
        _file?.Dispose();
        _file = null;
        ISnapshotImport? import = _import;
        _import = null;
        import?.Dispose();
    }

    /// <summary>Deletes the partial snapshot.</summary>
    public void Discard(IFileSystem files)
    {
        Close();
        files.DeleteDirectory(Directory);
    }

    private void Begin(IFileSystem files, string name)
    {
        string path = Directory;
        string[] parts = name.Split('/');
        for (int i = 0; i < parts.Length; i++)
        {
            if (parts[i].Length == 0 || parts[i] is "." or ".." || parts[i].AsSpan().IndexOfAny('\\', ':', '\0') >= 0)
                throw new InvalidDataException($"Invalid snapshot file name '{name}': it must be a path inside the snapshot.");
            path = Path.Combine(path, parts[i]);
            if (i < parts.Length - 1 && _directories.Add(path))
                files.CreateDirectory(path);
        }

        if (Converter is null)
            _file = files.Open(path, FileOpenMode.CreateNew);
        else
            _import = Converter.Import(Generation);
        _name = name;
        _offset = 0;
    }
}
