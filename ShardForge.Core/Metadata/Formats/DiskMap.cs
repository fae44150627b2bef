using ShardForge.Common;
using ShardForge.Consensus.NodeLog;

namespace ShardForge.Metadata.Formats;

/// <summary>The file <c>disks</c> in a data directory, which lists the node's other directories (R65).</summary>
/// <remarks><code>
/// content | log disk guid | data directory is listed flag | count | disk | ... | home string |        in a <see cref="MetadataFile"/>
/// disk    | id guid | path string | is listed flag | has failed flag |
/// </code>
/// Version 0.6 neither reads nor writes the last field.
/// The file does not say where a replica is: that is the disk that has the directory of its current generation (R33).
/// </remarks>
/// <param name="LogDisk">The disk that has the node log. The data directory has the empty id.</param>
/// <param name="IsHomeListed">Whether the data directory takes shard replicas.</param>
/// <param name="Others">The directories other than the data directory.</param>
internal sealed record DiskMap(Guid LogDisk, bool IsHomeListed, IReadOnlyList<DiskRecord> Others)
{
    public const string FileName = "disks";

    private const ulong Magic = 0x50414D4B53444653;         // "SFDSKMAP"

    /// <summary>The map of a node that has only its data directory. Such a node has no file.</summary>
    public static DiskMap HomeOnly { get; } = new(Guid.Empty, IsHomeListed: true, []);

    /// <summary>The path of the data directory that has used the disks last, or null if it is not known.</summary>
    public string? Home { get; init; }

    /// <exception cref="CorruptionException">The file is corrupt, or is missing although the identity says that there is one.</exception>
    public static DiskMap Read(IFileSystem files, string dataDirectory, NodeIdentity? identity)
    {
        string path = Path.Combine(dataDirectory, FileName);
        if (identity is null || MetadataFile.TryLoad(files, path, Magic) is not { } content)
        {
            return identity is { HasOtherDisks: true }
                ? throw new CorruptionException(path, 0, "it is missing, but the node keeps data in other directories.") : HomeOnly;
        }

        MetadataReader reader = new(content);
        Guid logDisk = reader.Guid();
        bool isHomeListed = reader.Flag();
        DiskRecord[] others = new DiskRecord[reader.Count()];
        for (int i = 0; i < others.Length; i++)
            others[i] = new DiskRecord(reader.Guid(), reader.Text(), reader.Flag(), reader.Flag());
        return new DiskMap(logDisk, isHomeListed, others) { Home = reader.IsAtEnd ? null : reader.Text() };
    }

    /// <summary>Durably replaces the file.</summary>
    public void Write(IFileSystem files, string dataDirectory)
    {
        MetadataWriter writer = new MetadataWriter().Guid(LogDisk).Flag(IsHomeListed).Number(Others.Count);
        foreach (DiskRecord disk in Others)
            writer.Guid(disk.Id).Text(disk.Path).Flag(disk.IsListed).Flag(disk.HasFailed);
        if (Home is not null)
            writer.Text(Home);
        MetadataFile.Save(files, Path.Combine(dataDirectory, FileName), Magic, writer.Written);
    }
}

/// <summary>A directory of a node, other than its data directory.</summary>
/// <param name="Id">The id in the directory's <see cref="DiskIdentity"/>.</param>
/// <param name="Path">Where the directory was last seen.</param>
/// <param name="IsListed">Whether the directory is one of the <c>ShardDirectories</c>.</param>
/// <param name="HasFailed">Whether the directory vanished under the running node, which may therefore restart without it.</param>
internal sealed record DiskRecord(Guid Id, string Path, bool IsListed, bool HasFailed);

/// <summary>The file <c>disk</c>, by which a node recognises a directory as its own. An empty mount point has none.</summary>
/// <remarks><code>
/// content | instance id of the data directory guid | disk id guid | node id string |        in a <see cref="MetadataFile"/>
/// </code>It is never encrypted, so that a node can tell whose disk it has found.</remarks>
internal sealed record DiskIdentity(Guid InstanceId, Guid DiskId, string NodeId)
{
    public const string FileName = "disk";

    private const ulong Magic = 0x44494B5349444653;         // "SFDISKID"

    /// <summary>Reads a directory's identity, or returns null if it has none.</summary>
    /// <exception cref="CorruptionException">The file is corrupt.</exception>
    public static DiskIdentity? Read(IFileSystem files, string directory)
    {
        if (MetadataFile.TryLoad(files.Beneath(), Path.Combine(directory, FileName), Magic) is not { } content)
            return null;
        MetadataReader reader = new(content);
        return new DiskIdentity(reader.Guid(), reader.Guid(), reader.Text());
    }

    /// <summary>Says in one sentence why a disk is not at a path, or returns null if it is there.</summary>
    public static string? WhyMissing(IFileSystem files, string directory, Guid diskId)
    {
        try
        {
            return Read(files, directory) is not { } found ? $"It has no file '{FileName}', so its disk is probably not mounted."
                : found.DiskId == diskId ? null : $"Another disk is mounted there, which belongs to node {found.NodeId}.";
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException && !Faults.IsTransient(error))
        {
            return $"It cannot be read: {error.Message.TrimEnd('.')}.";
        }
    }

    public void Write(IFileSystem files, string directory) => MetadataFile.Save(files.Beneath(),
        Path.Combine(directory, FileName), Magic, new MetadataWriter().Guid(InstanceId).Guid(DiskId).Text(NodeId).Written);
}
