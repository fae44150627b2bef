using ShardForge.Admin.Encryption;
using ShardForge.Common;
using ShardForge.Consensus.NodeLog;
using ShardForge.Storage.Lsm.Cold;

namespace ShardForge.Node;

/// <summary>The steps of a start that concern encryption at rest. None of them changes anything.</summary>
internal static class NodeEncryption
{
    /// <summary>Returns the environment with the keys that the data directory has now, so that its files can be read.</summary>
    /// <exception cref="ConfigurationException">The host's key is wrong or missing.</exception>
    public static async Task<NodeEnvironment> UnlockAsync(
        ShardForgeConfig config, NodeEnvironment environment, CancellationToken cancellationToken)
    {
        if (config.DataDirectory is null || config.Role.IsClient)
            return environment;
        HostKeys? host = environment.HostKeys ?? (config.Encryption is { } options
            ? new(options, GuardedLoggers.Of(config.LoggerFactory).CreateLogger("ShardForge.Node")) : null);
        (IFileSystem files, string path) = DataLocation.Find(config, environment with { Keys = null });
        NodeKeys? keys = await NodeKeys.UnlockAsync(files, path, host, cancellationToken).ConfigureAwait(false);
        return environment with { HostKeys = host, Keys = keys };
    }

    /// <summary>Gives a storage node its first data key, or wraps its keys with the host's new one.</summary>
    public static async Task<NodeEnvironment> PrepareAsync(
        ShardForgeConfig config, NodeEnvironment environment, CancellationToken cancellationToken)
    {
        if (environment.HostKeys is not { } host || config.Role.IsClient)
            return environment with { Keys = null };
        (IFileSystem files, string path) = DataLocation.Find(config, environment);
        NodeKeys keys = environment.Keys ?? await NodeKeys.CreateAsync(files, path, host, cancellationToken).ConfigureAwait(false);
        await keys.WrapAgainAsync(cancellationToken).ConfigureAwait(false);
        return environment with { Keys = keys };
    }

    /// <summary>Checks that the node has the key of every file of its log and its replicas. Other errors are left to the open.</summary>
    /// <exception cref="ConfigurationException">A file is under an unknown key.</exception>
    public static void CheckHeaders(IFileSystem files, string directory)
    {
        if (files is not SealedFileSystem)
            return;
        IEnumerable<string> generations = NodeFiles.ListReplicas(files, directory).SelectMany(files.ListDirectories);
        foreach (string path in files.ListFiles(Path.Combine(directory, "log")).Where(LogSegmentStore.IsSegment)
            .Concat(generations.SelectMany(files.ListFiles).Where(static each => !NodeFiles.IsHalfWritten(each))))
        {
            try
            {
                ColdFile.Open(files, path, objects: null).Dispose();
            }
            catch (Exception error) when (error is CorruptionException or IOException or UnauthorizedAccessException)
            {
                continue;
            }
        }
    }
}
