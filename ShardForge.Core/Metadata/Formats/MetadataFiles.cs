using System.Diagnostics.CodeAnalysis;

namespace ShardForge.Metadata.Formats;

/// <summary>Loads and saves the two files in a node's data directory that hold a cluster state.</summary>
/// <remarks>
/// <code>
/// formation   the formation record, or the state with which the node joined; written once, it makes the node a member (R37)
/// topology    a cache of the last known state, used to find the peers after a restart
/// </code>
/// A single background loop writes the cache.
/// </remarks>
[SuppressMessage("Design", "CA1001", Justification = "A semaphore without a wait handle holds nothing.")]
internal sealed class MetadataFiles(MetadataOptions options, KnownClusterState known, CancellationToken stop)
{
    private readonly SemaphoreSlim _wake = new(0);
    private ulong _savedVersion;

    /// <summary>Reads the formation record, or returns null if the node is not a member yet.</summary>
    /// <exception cref="CorruptionException">The file is corrupt.</exception>
    public static ClusterState? LoadRecord(MetadataOptions options) =>
        Load(options, MetadataFile.FormationName, MetadataFile.FormationMagic);

    /// <summary>
    /// Reads the cached state. Returns null unless it is intact, belongs to this cluster, and is newer than the formation record.
    /// </summary>
    public ClusterState? LoadTopology(ClusterState record)
    {
        try
        {
            ClusterState? cached = Load(options, MetadataFile.TopologyName, MetadataFile.TopologyMagic);
            return cached is not null && cached.ClusterId == record.ClusterId && cached.Version > record.Version ? cached : null;
        }
        catch (CorruptionException error)
        {
            // The cache is only a hint: the formation record names most peers, and the metadata group knows all of them.
            MetadataLog.TopologyNotRead(options.Logger, options.NodeId, error);
            return null;
        }
    }

    /// <summary>Makes the formation record durable.</summary>
    public Task SaveRecordAsync(ClusterState record) => SaveAsync(record, MetadataFile.FormationName, MetadataFile.FormationMagic);

    /// <summary>Sets the state version that is already on disk.</summary>
    public void BeginAt(ulong savedVersion) => _savedVersion = savedVersion;

    /// <summary>Signals that there may be a newer state to save. Does not block.</summary>
    public void Wake() => _wake.Release();

    /// <summary>The background loop, which saves each newer state.</summary>
    /// <param name="maySave">Tells whether a state may be stored in this directory.</param>
    public async Task RunAsync(Func<ClusterState, Task<bool>> maySave)
    {
        while (true)
        {
            await _wake.WaitAsync(stop).ConfigureAwait(false);
            ClusterState state = known.State;
            if (state.Version <= _savedVersion || !await maySave(state).ConfigureAwait(false))
                continue;
            try
            {
                await SaveAsync(state, MetadataFile.TopologyName, MetadataFile.TopologyMagic).ConfigureAwait(false);
                _savedVersion = state.Version;
            }
            catch (Exception error) when (error is IOException or UnauthorizedAccessException or OutOfMemoryException)
            {
                // The file is only a cache, and the next change retries.
                MetadataLog.TopologyNotWritten(options.Logger, options.NodeId, error);
            }
        }
    }

    private static ClusterState? Load(MetadataOptions options, string name, ulong magic)
    {
        string path = Path.Combine(options.Directory, name);
        if (MetadataFile.TryLoad(options.FileSystem, path, magic) is not { } content)
            return null;
        try
        {
            return ClusterStateCodec.Decode(content);
        }
        catch (InvalidDataException error)
        {
            throw new CorruptionException(path, 0, error.Message, error);
        }
    }

    private Task SaveAsync(ClusterState state, string name, ulong magic) =>
        MetadataFile.SaveAsync(options.FileSystem, Path.Combine(options.Directory, name), magic, ClusterStateCodec.Encode(state),
            $"shardforge-meta {options.NodeId}");
}
