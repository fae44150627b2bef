using System.Globalization;
using ShardForge.Common;
using ShardForge.Consensus.NodeLog;
using ShardForge.Metadata.Formats;
using ShardForge.Storage;

namespace ShardForge.Admin;

/// <summary>Finds the log and the replicas of a stopped node, in the directories in which the node last saw them.</summary>
internal sealed class StoppedDisks
{
    private readonly IFileSystem _files;
    private readonly string _home;
    private readonly DiskMap _map;

    /// <exception cref="CorruptionException">The list of directories is corrupt.</exception>
    public StoppedDisks(StoppedDirectory directory)
    {
        string dataDirectory = directory.Path;
        _files = directory.Files;
        _home = dataDirectory;
        _map = DiskMap.Read(_files, dataDirectory, NodeIdentity.Read(_files, dataDirectory));
        Present.Add(dataDirectory);
        foreach (DiskRecord disk in _map.Others)
        {
            if (DiskIdentity.WhyMissing(_files, disk.Path, disk.Id) is { } why)
                Missing.Add(new StorageDamage(disk.Path, 0, $"The node's directory {disk.Path} is missing. {why}"));
            else
                Present.Add(disk.Path);
        }
    }

    /// <summary>The directories that can be read, beginning with the data directory.</summary>
    public List<string> Present { get; } = [];

    public List<StorageDamage> Missing { get; } = [];

    /// <summary>The setting <c>LogDirectory</c> with which the node last ran.</summary>
    public string? LogDirectory => _map.Others.FirstOrDefault(disk => disk.Id == _map.LogDisk)?.Path;

    /// <summary>The setting <c>ShardDirectories</c> with which the node last ran.</summary>
    public IReadOnlyList<string> ShardDirectories
    {
        get
        {
            string[] listed = [.. _map.Others.Where(static disk => disk.IsListed).Select(static disk => disk.Path)];
            return _map.IsHomeListed && listed.Length > 0 ? [_home, .. listed] : listed;
        }
    }

    public bool HasLog => Present.Contains(LogDirectory ?? _home);

    /// <summary>The directory of the log's segments.</summary>
    /// <exception cref="ConfigurationException">The log's disk is missing.</exception>
    public string LogPath => HasLog ? Path.Combine(LogDirectory ?? _home, "log")
        : throw new ConfigurationException("LogDirectory", Missing.First(disk => disk.Path == LogDirectory).Reason);

    /// <summary>Returns a replica's directory, or null if it may be on a missing disk.</summary>
    public string? FindReplica(IReplicaLog log)
    {
        string[] paths = [.. Present.Select(disk => Path.Combine(disk, "shards", log.Replica.ToString()))];
        return Array.Find(paths, path => _files.DirectoryExists(Path.Combine(path, log.Generation.ToString(CultureInfo.InvariantCulture))))
            ?? (Missing.Count == 0 ? paths[0] : null);
    }
}
