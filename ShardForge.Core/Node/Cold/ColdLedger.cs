using ShardForge.Common;
using ShardForge.Metadata.Formats;

namespace ShardForge.Node.Cold;

/// <summary>What a node remembers about its objects between runs. The file also says that the directory may have stubs.</summary>
/// <remarks>
/// <code>
/// content | marker count 4 | marker name ... | object count 4 | (object name, UTC ticks 8) ... |     a name is UTF-8 behind its length
/// </code>
/// The file is a <see cref="MetadataFile"/>. Losing it only postpones deletions, so a corrupt one counts as empty. Not thread-safe.
/// </remarks>
internal sealed class ColdLedger(IFileSystem files, string directory)
{
    /// <summary>"SFCOLDLG".</summary>
    private const ulong Magic = 0x474C444C4F434653;

    private readonly string _path = Path.Combine(directory, "cold");
    private byte[]? _saved;

    public bool Exists => files.FileExists(_path);

    /// <summary>The owner markers that this directory has written, or is about to write. The last is the newest.</summary>
    public List<string> Markers { get; } = [];

    /// <summary>The objects that no stub names, each with the time at which that was first seen.</summary>
    public SortedDictionary<string, DateTimeOffset> Unnamed { get; } = new(StringComparer.Ordinal);

    public void Load()
    {
        try
        {
            _saved = MetadataFile.TryLoad(files, _path, Magic);
        }
        catch (CorruptionException)
        {
            _saved = null;
        }

        if (_saved is null)
            return;
        using BinaryReader content = new(new MemoryStream(_saved));
        for (int left = content.ReadInt32(); left > 0; left--)
            Markers.Add(content.ReadString());
        for (int left = content.ReadInt32(); left > 0; left--)
            Unnamed[content.ReadString()] = new DateTimeOffset(content.ReadInt64(), TimeSpan.Zero);
    }

    /// <summary>Writes the file if its content has changed. Blocks.</summary>
    public void Save()
    {
        using MemoryStream stream = new();
        using BinaryWriter content = new(stream);
        content.Write(Markers.Count);
        Markers.ForEach(content.Write);
        content.Write(Unnamed.Count);
        foreach ((string name, DateTimeOffset since) in Unnamed)
        {
            content.Write(name);
            content.Write(since.UtcTicks);
        }

        byte[] bytes = stream.ToArray();
        if (bytes.AsSpan().SequenceEqual(_saved))
            return;
        _saved = null;
        MetadataFile.Save(files, _path, Magic, bytes);
        _saved = bytes;
    }

    public void Delete()
    {
        _saved = null;
        files.Delete(_path);
    }
}
