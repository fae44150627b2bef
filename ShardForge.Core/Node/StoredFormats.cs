using ShardForge.Common;
using ShardForge.Consensus.NodeLog;
using ShardForge.Metadata;
using ShardForge.Metadata.Formats;
using ShardForge.Storage;

namespace ShardForge.Node;

/// <summary>The downgrade check: detects data written by a newer build before the open changes anything in the directory.</summary>
/// <remarks>
/// The log is skipped, because the open reads it before its first change anyway. Corruption is ignored here and reported by the open.
/// <para>The kinds of log entries and engine records depend on the cluster's feature level (R42), which is read from the metadata
/// files.</para>
/// </remarks>
internal static class StoredFormats
{
    /// <exception cref="ConfigurationException">A file has a newer format. Nothing was changed.</exception>
    public static void Check(IFileSystem files, string path, IStorageEngineFactory engine)
    {
        Look(() => CheckState(files, Path.Combine(path, MetadataFile.FormationName), MetadataFile.FormationMagic));
        Look(() => CheckState(files, Path.Combine(path, MetadataFile.TopologyName), MetadataFile.TopologyMagic));
        foreach (string replica in NodeFiles.ListReplicas(files, path))
        {
            foreach (string generation in files.ListDirectories(replica))
            {
                Look(() => MetadataFile.TryLoad(files, Path.Combine(generation, MetadataFile.ImageName), MetadataFile.ImageMagic));
                // A directory without an engine marker is an incomplete copy, which the open deletes.
                if (engine is IStoredFormat format && files.FileExists(Path.Combine(generation, EngineMarker.FileName)))
                    Look(() => format.CheckFormat(files, generation));
            }
        }
    }

    private static void CheckState(IFileSystem files, string path, ulong magic)
    {
        if (MetadataFile.TryLoad(files, path, magic) is not { } content)
            return;
        if (ClusterStateCodec.IsNewer(content))
            throw new ConfigurationException(
                "DataDirectory", $"{path} describes the cluster in a newer format than this build reads. Nothing was changed.");
        if (ClusterStateCodec.Decode(content).FeatureLevel is var level and > FeatureLevels.Supported)
            throw new ConfigurationException(
                "DataDirectory", $"By {path} the cluster has feature level {level}; "
                + $"this build knows levels up to {FeatureLevels.Supported}. Nothing was changed.");
    }

    private static void Look(Action look)
    {
        try
        {
            look();
        }
        catch (Exception error) when (error is CorruptionException or InvalidDataException or IOException or UnauthorizedAccessException)
        {
            // The open will report this error.
            return;
        }
    }
}
