using System.Collections.Immutable;
using System.Text;
using ShardForge.Common;
using ShardForge.Metadata.Formats;

namespace ShardForge.Admin;

/// <summary>
/// Remembers in the data directory which archives were started on this node and not stopped, so that their end is reported after a restart.
/// </summary>
/// <remarks>The file holds chains and folders in UTF-8, each followed by a zero byte. It holds no keys. Thread-safe.</remarks>
internal sealed class StartedArchives
{
    private const ulong Magic = 0x5649484352414653;     // "SFARCHIV"

    private readonly Lock _gate = new();
    private readonly IFileSystem _files;
    private readonly string _path;
    private volatile ImmutableDictionary<string, string> _folders = ImmutableDictionary<string, string>.Empty;

    public StartedArchives(IFileSystem files, string directory)
    {
        (_files, _path) = (files, Path.Combine(directory, "archives"));
        try
        {
            string[] fields = Encoding.UTF8.GetString(MetadataFile.TryLoad(files, _path, Magic) ?? []).Split('\0');
            for (int i = 1; i < fields.Length; i += 2)
                _folders = _folders.SetItem(fields[i - 1], fields[i]);
        }
        catch (CorruptionException)
        {
            // Some archive was started here once. That is worth a report, but no reason to keep the node down.
            _folders = _folders.SetItem("unknown", "an unknown folder");
        }
    }

    /// <summary>The folder of each chain.</summary>
    public IReadOnlyDictionary<string, string> Folders => _folders;

    /// <summary>Records the folder of a chain, or forgets the chain if <paramref name="folder"/> is null.</summary>
    public void Set(string chain, string? folder)
    {
        lock (_gate)
        {
            if (folder is null && !_folders.ContainsKey(chain))
                return;
            _folders = folder is null ? _folders.Remove(chain) : _folders.SetItem(chain, folder);
            try
            {
                string content = string.Concat(_folders.Select(static each => $"{each.Key}\0{each.Value}\0"));
                MetadataFile.Save(_files, _path, Magic, Encoding.UTF8.GetBytes(content));
            }
            catch (IOException)
            {
                // An archive must start and stop on a full or failing disk too, which is a health problem of its own.
            }
        }
    }
}
