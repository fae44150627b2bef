using ShardForge.Common;
using ShardForge.Consensus.NodeLog;
using ShardForge.Metadata.Formats;
using ShardForge.Node.Disks;
using ShardForge.Storage;

namespace ShardForge.Node;

/// <summary>
/// The file system and path of a node's data, validated before anything is locked or changed. A node without a data directory gets one in
/// memory.
/// </summary>
internal sealed class DataLocation
{
    private DataLocation(IFileSystem files, string path, DiskPlan plan)
    {
        Plan = plan;
        Files = files;
        Path = path;
    }

    public IFileSystem Files { get; }

    public string Path { get; }

    /// <summary>Differs between the directory and its copies. Ask only once the directory has been created.</summary>
    public string Place => field ??= DirectoryPlace.Of(Files, Path);

    /// <summary>The node's directories, as they were found before any lock was taken.</summary>
    public DiskPlan Plan { get; }

    /// <summary>The directories that hold the replicas' directories, on the disks that are present.</summary>
    public IReadOnlyList<string> ShardFolders =>
        [.. Plan.Disks.Where(static disk => disk.Missing is null).Select(static disk => disk.ShardsDirectory)];

    /// <summary>Whether the node is a member of a formed cluster already.</summary>
    public bool IsFormed { get; private init; }

    /// <exception cref="ConfigurationException">The directory is unusable or belongs to another node. Nothing was changed.</exception>
    /// <exception cref="CorruptionException">The directory is corrupt. Nothing was changed.</exception>
    public static DataLocation Inspect(ShardForgeConfig config, NodeEnvironment environment, SeededRandom random)
    {
        (IFileSystem files, string path) = Find(config, environment);
        if (DiskPlan.WhyNoDirectory(files, path) is { } why)
            throw Refused($"{path} {why}", null);

        bool isFormed;
        NodeIdentity? identity;
        string? inTheWay;
        try
        {
            isFormed = files.FileExists(System.IO.Path.Combine(path, MetadataFile.FormationName));
            identity = NodeIdentity.Read(files, path);
            inTheWay = identity is null ? NodeFiles.FindInTheWay(files, path) : null;
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            throw Refused($"{path} cannot be read: {error.Message}", error);
        }

        if (isFormed && identity is null)
            throw new CorruptionException(
                System.IO.Path.Combine(path, "node"), 0, "it is missing, but the directory belongs to a node of a formed cluster.");
        if (inTheWay is not null)
            throw Refused($"{path} is new to this node and has {inTheWay}, which the node would replace or delete. Move it away", null);
        identity?.Check(path, config.NodeId, config.ClusterName, config.StorageEngine.Name);
        (config.StorageEngine as IAddOnEngineFactory)?.Load();
        DiskPlan plan = new(config, files, path, identity, random);
        foreach (Disk disk in plan.Disks.Where(static disk => disk.Missing is null))
        {
            NodeEncryption.CheckHeaders(files, disk.Path);
            StoredFormats.Check(files, disk.Path, config.StorageEngine);
        }

        return new DataLocation(files, path, plan) { IsFormed = isFormed };
    }

    /// <summary>Throws instead of creating a data directory such as <c>~/data</c>. A client node creates none.</summary>
    public static void RefuseDoubtfulPath(ShardForgeConfig config, NodeEnvironment environment)
    {
        if (config is { DataDirectory: { } path, Role.IsClient: false })
            SettingText.RefuseDoubtfulPath(nameof(config.DataDirectory), path, Find(config, environment).Files.DirectoryExists);
    }

    /// <summary>The file system and the full path of the data directory, which need not exist.</summary>
    public static (IFileSystem Files, string Path) Find(ShardForgeConfig config, NodeEnvironment environment)
    {
        string path = FullPath(config);
        IFileSystem files = environment.Keys?.Files ?? environment.FileSystem ?? (config.DataDirectory is null ? new InMemoryFileSystem()
            : new PhysicalFileSystem(
                config.DataDirectoryMode is { } mode ? new(mode) : FilePermissions.Like(System.IO.Path.Combine(path, "LOCK"))));
        return (files, path);
    }

    private static string FullPath(ShardForgeConfig config)
    {
        try
        {
            return System.IO.Path.GetFullPath(config.DataDirectory ?? "/shardforge");
        }
        catch (Exception error) when (error is ArgumentException or NotSupportedException or PathTooLongException)
        {
            throw Refused($"'{config.DataDirectory}' is not a path: {error.Message}", error);
        }
    }

    private static ConfigurationException Refused(string why, Exception? inner) =>
        new(nameof(ShardForgeConfig.DataDirectory), $"DataDirectory {why}. Nothing was changed.", inner);
}
