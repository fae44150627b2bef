using ShardForge.Admin;
using ShardForge.Common;
using ShardForge.Consensus.NodeLog;
using ShardForge.Metadata;
using ShardForge.Metadata.Formats;

namespace ShardForge.Node.Disks;

/// <summary>Matches the configured directories with those that the node remembers, and refuses a wrong or missing one (R65).</summary>
/// <remarks>
/// Making a plan changes nothing. A disk is recognised by its identity file, so it may be mounted at another path than before.
/// <code>
/// configured   remembered   found
/// yes          yes          yes     it is used
/// yes          no                   it is added, if it has none of a node's files
/// yes          yes          no      the open is refused, unless the disk failed under the running node
/// no           yes          yes     it is emptied, and then forgotten
/// no           yes          no      its replicas are rebuilt, and then it is forgotten
/// </code>
/// The open is always refused without the log's disk, or without a disk that may have the only copy of a shard.
/// </remarks>
internal sealed class DiskPlan
{
    private const string Shards = nameof(ShardForgeConfig.ShardDirectories), Log = nameof(ShardForgeConfig.LogDirectory);

    private static readonly string[] s_ownNames = ["log", "shards", "tmp"];
    private static readonly StringComparison s_case =
        OperatingSystem.IsWindows() ? StringComparison.OrdinalIgnoreCase : StringComparison.Ordinal;

    private readonly IFileSystem _files;
    private readonly NodeIdentity? _identity;
    private readonly SeededRandom _random;
    private readonly List<Disk> _disks = [];

    /// <exception cref="ConfigurationException">A directory is wrong or missing.</exception>
    public DiskPlan(ShardForgeConfig config, IFileSystem files, string dataDirectory, NodeIdentity? identity, SeededRandom random)
    {
        (_files, _identity, _random, Stored) = (files, identity, random, DiskMap.Read(files, dataDirectory, identity));
        StringComparer comparer = StringComparer.FromComparison(s_case);
        string home = Path.TrimEndingDirectorySeparator(dataDirectory), log = config.LogDirectory is { } given ? Full(Log, given) : home;
        string[] listed = [.. config.ShardDirectories.Select(static path => Full(Shards, path))];
        if (listed.GroupBy(static path => path, comparer).FirstOrDefault(static same => same.Skip(1).Any()) is { } twice)
            throw Refused(Shards, $"has {twice.Key} twice");
        if (config.LogDirectory is not null)
            SettingText.RefuseDoubtfulPath(Log, config.LogDirectory, IsInUse);
        string? misread = config.Warnings.FirstOrDefault(static each => each.Setting.EndsWith(Shards, StringComparison.OrdinalIgnoreCase))
            .Warning;
        foreach ((string path, string full) in config.ShardDirectories.Zip(listed))
        {
            SettingText.RefuseDoubtfulPath(Shards, path, IsInUse);
            if (SettingLists.DoubtPath(path) is { } doubt && !IsInUse(full))
            {
                throw Refused(Shards, $"names '{path}', which does not exist and {doubt}. Write the list as an array, or as one string "
                    + "with commas, such as /disk1/db,/disk2/db. If the directory is to have this name, create it first");
            }
        }

        if (misread is not null && Array.Find(listed, full => !IsInUse(full)) is { } absent)
            throw Refused(Shards, $"names {absent}, which does not exist. {misread} If the list is as meant, create the directory first");

        // A directory that exists, or that the node has used, keeps whatever name it has.
        bool IsInUse(string full) =>
            files.DirectoryExists(full) || comparer.Equals(full, home) || Stored.Others.Any(disk => comparer.Equals(disk.Path, full));

        string[] paths = [.. listed.Append(log).Except([home], comparer)];
        _disks.Add(new Disk(files, Guid.Empty, home, listed.Length == 0 || listed.Contains(home, comparer)));
        DiskIdentity?[] found = [.. paths.Select(path => ReadIdentity(SettingOf(path), path))];
        for (int i = 0; i < paths.Length; i++)
        {
            string path = paths[i], setting = SettingOf(path);
            if (paths.Append(home).FirstOrDefault(other => IsAmongFilesOf(other, path) || IsAmongFilesOf(path, other)) is { } nested)
                throw Refused(setting, $"names {path}, which overlaps with the node's files in {nested}");
            DiskRecord? expected = Stored.Others.FirstOrDefault(
                disk => comparer.Equals(disk.Path, path) && !Array.Exists(found, other => other?.DiskId == disk.Id));
            _disks.Add(Examine(setting, path, listed.Contains(path, comparer), found[i], expected));
        }

        LogDisk = _disks.First(disk => comparer.Equals(disk.Path, log));
        foreach (DiskRecord dropped in Stored.Others.Where(record => !_disks.Exists(disk => disk.Id == record.Id)).ToArray())
        {
            Disk disk = new(files, dropped.Id, dropped.Path, isListed: false);
            disk.Missing = disk.Probe();
            _disks.Add(disk);
        }

        StoredLogDisk = _disks.First(disk => disk.Id == Stored.LogDisk);
        if (_disks.Find(disk => disk.Missing is not null && (disk == LogDisk || disk == StoredLogDisk)) is { } lost)
            throw Refused(Log, $"needs {lost.Path} for the node's log, and it is missing. {lost.Missing} Mount the disk");
        RequireOnlyCopies(config.NodeId, home);
        RequireOwnDisks(home);

        string SettingOf(string path) => listed.Contains(path, comparer) ? Shards : Log;
    }

    public DiskMap Stored { get; }

    /// <summary>All directories, beginning with the data directory.</summary>
    public IReadOnlyList<Disk> Disks => _disks;

    /// <summary>The directories that have no identity file yet.</summary>
    public List<Disk> Blank { get; } = [];

    /// <summary>Where the log is to be.</summary>
    public Disk LogDisk { get; }

    /// <summary>Where the log is.</summary>
    public Disk StoredLogDisk { get; }

    /// <summary>The setting that an error about a directory names.</summary>
    public static string SettingOf(Disk disk, Disk logDisk) => disk == logDisk && !disk.IsListed ? Log : Shards;

    /// <summary>Says that a path or one of its parents is a file, or returns null if a directory can be there.</summary>
    public static string? WhyNoDirectory(IFileSystem files, string path)
    {
        for (string? at = path; at is not null && !files.DirectoryExists(at); at = Path.GetDirectoryName(at))
        {
            if (files.FileExists(at))
                return at.Length == path.Length ? "is a file" : $"is below the file {at}";
        }

        return null;
    }

    private Disk Examine(string setting, string path, bool isListed, DiskIdentity? found, DiskRecord? expected)
    {
        if (found is not null && found.InstanceId != _identity?.InstanceId)
        {
            throw Refused(setting, $"names {path}, which belongs to another data directory, of node {found.NodeId}. " + (_identity is null
                ? "DataDirectory is empty: mount its disk. If that is lost, move the files of the other directories away, and keep them "
                    + "until the node is ready"
                : "Correct the path"));
        }

        if (found is not null && _disks.Find(disk => disk.Id == found.DiskId) is { } same)
            throw Refused(setting, $"names {path}, which is the same disk as {same.Path}");
        if (found is not null && Stored.Others.Any(disk => disk.Id == found.DiskId))
            return new Disk(_files, found.DiskId, path, isListed);
        if (found is null && expected is not null)
        {
            Disk missing = new(_files, expected.Id, path, isListed);
            missing.Missing = missing.Probe() ?? "It could not be read.";
            return expected.HasFailed || expected.Id == Stored.LogDisk ? missing : throw Refused(setting,
                $"names {path}, which is missing. {missing.Missing} Mount the disk. If it is lost, remove the path from {setting}, and "
                + "the node rebuilds its replicas from other nodes");
        }

        // An identity that the node does not remember is left by a crash while the disk was added, or by a disk that was given up.
        Disk added = new(_files, found?.DiskId ?? _random.NextGuid($"run {_identity?.OpenCount} {path}"), path, isListed);
        string node = Path.Combine(path, "node");
        string? inTheWay = _files.FileExists(node) ? node : (found is null ? NodeFiles.FindInTheWay(_files, path) : null)
            ?? s_ownNames.Select(name => Path.Combine(path, name))
                .FirstOrDefault(own => _files.FileExists(own) || _files.ListFiles(own).Count + _files.ListDirectories(own).Count > 0);
        if (inTheWay is not null)
        {
            throw Refused(setting,
                $"names {path}, which is new to this node and already has files under a node's names, such as {inTheWay}. Move them away");
        }

        if (found is null)
            Blank.Add(added);
        return added;
    }

    private DiskIdentity? ReadIdentity(string setting, string path)
    {
        try
        {
            return WhyNoDirectory(_files, path) is { } why ? throw Refused(setting, $"names {path}, which {why}")
                : DiskIdentity.Read(_files, path);
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            return Stored.Others.Any(disk => string.Equals(disk.Path, path, s_case)) ? null
                : throw Refused(setting, $"names {path}, which cannot be read: {error.Message.TrimEnd('.')}", error);
        }
    }

    private void RequireOnlyCopies(string nodeId, string home)
    {
        if (_disks.Find(static disk => disk.Missing is not null) is not { } missing)
            return;
        foreach (HostedReplica hosted in StoppedNode.ReadState(_files, home)?.ReplicasOn(nodeId) ?? [])
        {
            if (hosted.Shard != ShardId.Metadata && hosted.Members.Count == 1
                && !_disks.Exists(disk => disk.Missing is null && _files.DirectoryExists(disk.DirectoryOf(hosted.Replica))))
            {
                throw Refused(Shards, $"needs {missing.Path} for the only copy of shard {hosted.Shard.Value}, and it is missing. "
                    + $"{missing.Missing} Mount the disk, or restore a backup");
            }
        }
    }

    // A copy of the data directory alone remembers the original's disks, and would write to them, or empty them (R268).
    private void RequireOwnDisks(string home)
    {
        if (Stored.Home is not { } earlier || !_files.FileExists(Path.Combine(earlier, DiskMap.FileName))
            || DirectoryPlace.AreSame(_files, earlier, home) || NodeIdentity.Read(_files, earlier)?.InstanceId != _identity?.InstanceId)
            return;
        if (_disks.Find(disk => disk.Missing is null && Stored.Others.Any(
            known => known.Id == disk.Id && string.Equals(known.Path, disk.Path, s_case))) is { } shared)
        {
            throw Refused(nameof(ShardForgeConfig.DataDirectory), $"{home} is a copy of {earlier}, and would change the files of that "
                + $"node in {shared.Path}. Copy that directory too, and name the copy in {SettingOf(shared, StoredLogDisk)}. If this "
                + $"directory replaces {earlier}, rename or delete that one first");
        }
    }

    private static bool IsAmongFilesOf(string directory, string path) => s_ownNames.Any(name =>
        (path + Path.DirectorySeparatorChar).StartsWith(Path.Combine(directory, name) + Path.DirectorySeparatorChar, s_case));

    private static string Full(string setting, string path)
    {
        try
        {
            return Path.TrimEndingDirectorySeparator(Path.GetFullPath(path));
        }
        catch (Exception error) when (error is ArgumentException or NotSupportedException or PathTooLongException)
        {
            throw Refused(setting, $"has '{path}', which is not a path", error);
        }
    }

    private static ConfigurationException Refused(string setting, string why, Exception? inner = null) =>
        new(setting, $"{setting} {why}. Nothing was changed.", inner);
}
