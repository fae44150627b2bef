using System.Runtime.Versioning;
using Microsoft.Extensions.Configuration;
using ShardForge.Backup;
using ShardForge.Hosting;

namespace ShardForge.Tests.Cluster;

/// <summary>Other users of the machine cannot read data directories and folder backups, unless a setting lets them.</summary>
[Platform(Exclude = "Win")]
[UnsupportedOSPlatform("windows")]
public sealed class FilePermissionTests
{
    [TestCase("Lsm", null, "d700 f600")]
    [TestCase("Sqlite", null, "d700 f600")]
    [TestCase("InMemory", null, "d700 f600")]
    [TestCase("Lsm", "0750", "d750 f640")]
    [TestCase("Sqlite", "770", "d770 f660")]
    public async Task New_directories_are_private_or_have_the_configured_mode(string engine, string? mode, string expected)
    {
        using TempFolder folder = new();
        string data = Path.Combine(folder, "data"), backups = Path.Combine(folder, "backups");
        ShardForgeConfig config =
            Read($"DataDirectory={data}", $"StorageEngine={engine}", mode is null ? "NodeId=n" : $"DataDirectoryMode={mode}");
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(config with { ShardCount = 1, LocalAdministration = false });

        await node.PutAsync("key", "value");
        await node.Admin.BackupAsync(backups, new BackupOptions { Chain = "nightly" });

        Assert.That(ModesIn(data), Is.EqualTo(expected));
        Assert.That(ModesIn(backups), Is.EqualTo(expected));
    }

    [Test]
    public async Task Empty_directory_is_made_private_and_a_used_one_keeps_its_permissions()
    {
        using TempFolder folder = new();
        File.SetUnixFileMode(folder, Mode("755"));
        ShardForgeConfig config = new() { DataDirectory = folder, ShardCount = 1, LocalAdministration = false };
        await (await ShardForgeCluster.OpenAsync(config)).DisposeAsync();
        Assert.That(ModesIn(folder), Is.EqualTo("d700 f600"));

        foreach (string path in EntriesOf(folder))
            File.SetUnixFileMode(path, Mode(Directory.Exists(path) ? "755" : "644"));
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(config);
        await node.PutAsync("key", "value");

        Assert.That(ModesIn(folder), Is.EqualTo("d755 f644"));
    }

    [Test]
    public async Task Store_keeps_wider_permissions_for_a_writer_without_the_setting()
    {
        using TempFolder folder = new();
        string path = Path.Combine(folder, "store");
        await new FolderObjectStore(path) { DirectoryMode = Mode("750") }.PutAsync("a/first", Stream.Null);
        await new FolderObjectStore(path).PutAsync("b/second", Stream.Null);
        Assert.That(ModesIn(path), Is.EqualTo("d750 f640"));
    }

    [TestCase("0500")]
    [TestCase("4755")]
    [TestCase("rwx")]
    public void Invalid_directory_mode_is_rejected(string mode) => Assert.That(
        () => ShardForgeCluster.OpenAsync(Read($"DataDirectoryMode={mode}")),
        Throws.InstanceOf<ConfigurationException>().With.Message.Contain(mode));

    private static ShardForgeConfig Read(params string[] settings) => new ConfigurationBuilder()
        .AddCommandLine([.. settings.Select(static each => $"--ShardForge:{each}")]).Build().GetShardForgeConfig();

    private static UnixFileMode Mode(string octal) => (UnixFileMode)Convert.ToInt32(octal, fromBase: 8);

    private static string[] EntriesOf(string root) => [root, .. Directory.GetFileSystemEntries(root, "*", SearchOption.AllDirectories)];

    /// <summary>Returns the distinct permission modes under a directory. Files that the node deletes meanwhile are skipped.</summary>
    private static string ModesIn(string root) => string.Join(' ', EntriesOf(root)
        .Select(static path => Directory.Exists(path) ? (FileSystemInfo)new DirectoryInfo(path) : new FileInfo(path))
        .Where(static entry => entry.Exists)
        .Select(static entry => (entry is DirectoryInfo ? "d" : "f") + Convert.ToString((int)entry.UnixFileMode, toBase: 8))
        .Distinct().Order(StringComparer.Ordinal));
}
