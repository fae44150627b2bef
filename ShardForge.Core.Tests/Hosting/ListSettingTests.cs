using System.Net;
using Microsoft.Extensions.Configuration;
using ShardForge.Hosting;
using ShardForge.Tests.Cluster;

namespace ShardForge.Tests.Hosting;

/// <summary>A list in one string is read as it is meant, or gets a message that names the cause.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class ListSettingTests
{
    private static readonly string[] s_forms =
        ["{0} {1}", "[{0}, {1}]", "[ {0} {1} ]", "[\"{0}\",\"{1}\"]", "[\n  '{0}',\n  '{1}',\n]\n", "\"{0},{1}\"", "\"{0}\" \"{1}\""];

    [Test]
    public void Addresses_labels_and_thumbprints_are_read_as_meant([ValueSource(nameof(s_forms))] string form)
    {
        string List(string first, string second) => string.Format(provider: null, form, first, second);
        ShardForgeConfig config = Read(("Join", List("[::1]:2", "a:1")), ("Members", List("n1=a:1", "n2=[::1]:2")),
            ("Labels", List("zone=a", "disk = ssd")), ("PeerTls:AdminCertificates", List("AB", "CD")));
        EndPoint[] addresses = [IPEndPoint.Parse("[::1]:2"), new DnsEndPoint("a", 1)];
        Assert.That(config.Join, Is.EqualTo(addresses));
        Assert.That((EndPoint[])[config.Members["n2"], config.Members["n1"]], Is.EqualTo(addresses));
        Assert.That((config.Labels["zone"], config.Labels["disk"]), Is.EqualTo(("a", "ssd")));
        Assert.That(config.PeerTls!.AdminCertificates!(), Is.EqualTo((string[])["AB", "CD"]));
        Assert.That(ClusterSetting.ForbiddenLabels.Parse(List("zone=a", "zone = b")), Is.EqualTo("zone=a,zone=b"));
    }

    [TestCase("{0}/a {0}/b", "several paths with ' ' between")]
    [TestCase("{0}/a\t./b", "several paths")]
    [TestCase("{0}/a|{0}/b", "several paths with '|' between")]
    [TestCase("{0}/a:/b", "several paths with ':' between")]
    [TestCase("- {0}/a\n- {0}/b", "several paths")]
    [TestCase("[{0}/a, {0}/b]", "brackets")]
    [TestCase("[{0}/a]", "brackets")]
    [TestCase("[\"{0}/a\",\"{0}/b\"]", "quotes")]
    [TestCase("'{0}/a'", "quotes")]
    [TestCase("{0}/disk{{1,2}}", "brackets")]
    [TestCase("{0}/disk{{1..2}}", "pattern")]
    [TestCase("{0}/disk*", "pattern")]
    [TestCase(",{0}/b", "blank entry")]
    [TestCase(";{0}/b", "blank entry")]
    [TestCase("{0}/disk a", "spaces do not separate")]
    [TestCase("{0}/a,b", "only some are full paths")]
    public async Task A_misread_list_of_disks_is_refused_and_creates_none(string form, string cause)
    {
        using TempFolder folder = new();
        ShardForgeConfig config = Read(("DataDirectory", Path.Combine(folder, "data")),
            ("ShardDirectories", string.Format(provider: null, form, (string)folder)));
        await Assert.ThatAsync(() => ShardForgeCluster.OpenAsync(config),
            Throws.InstanceOf<ConfigurationException>().With.Message.Contain("ShardDirectories").And.Message.Contain(cause));
        Assert.That(Directory.GetDirectories(folder).Select(Path.GetFileName), Is.SubsetOf((string[])["data"]));
    }

    [Test]
    public async Task A_path_that_only_a_shell_understands_is_refused_and_creates_nothing(
        [Values("DataDirectory", "LogDirectory", "ShardDirectories")] string setting, [Values("~", "$", "%")] string sign,
        [Values] bool isShared)
    {
        using TempFolder folder = new();
        string path = sign + Path.GetFileName(folder);
        ShardForgeConfig config = Read((setting, path)) with { ShareDirectory = isShared };
        config = config with { DataDirectory = config.DataDirectory ?? Path.Combine(folder, "data") };
        await Assert.ThatAsync(() => ShardForgeCluster.OpenAsync(config),
            Throws.InstanceOf<ConfigurationException>().With.Message.Contain($"{setting} '{path}' would be the new directory"));
        Assert.That(path, Does.Not.Exist);
    }

    [Test]
    public async Task A_data_directory_that_exists_keeps_such_a_path()
    {
        string path = Directory.CreateDirectory($"~{Guid.NewGuid():N}").Name;
        await (await ShardForgeCluster.OpenAsync(new() { DataDirectory = path, ShardCount = 1 })).DisposeAsync();
        Assert.That(Path.Combine(path, "node"), Does.Exist);
        Directory.Delete(path, recursive: true);
    }

    [Test]
    public async Task A_directory_that_exists_keeps_such_a_name([Values("a /b", "[a", "b]", "b'")] string name)
    {
        using TempFolder folder = new();
        using TestLog log = new();
        string disk = Directory.CreateDirectory(Path.Combine(folder, name)).FullName;
        ShardForgeConfig config = Read(("DataDirectory", Path.Combine(folder, "data")), ("ShardCount", "1"), ("ShardDirectories", disk));
        await (await ShardForgeCluster.OpenAsync(config with { LoggerFactory = log })).DisposeAsync();
        Assert.That(Directory.GetDirectories(Path.Combine(disk, "shards")), Is.Not.Empty);
        Assert.That(log.With("check the setting"), Has.One.Contains($"'{disk}' was read as one directory"));
    }

    [TestCase("ShardDirectories", "a b", "read as 'a b', because spaces do not separate")]
    [TestCase("ShardDirectories", "/data/a,b", "read as '/data/a' and 'b', of which only some are full paths")]
    [TestCase("ShardDirectories", ";/b", "blank entry, and was read as '/b'")]
    [TestCase("ShardDirectories", "/a;", "blank entry, and was read as '/a'")]
    [TestCase("ShardDirectories", "/a\n\n/c\n", "blank entry, and was read as '/a' and '/c'")]
    [TestCase("ShardDirectories:0", "/a,/b", "several paths with ',' between")]
    [TestCase("StorageNodes", "a:1,,c:3", "blank entry, and was read as 'a:1' and 'c:3'")]
    [TestCase("Members", ";n2=b:2", "blank entry")]
    [TestCase("PeerTls:PinnedThumbprints", "AB|CD", "'AB|CD' was read as one thumbprint")]
    public void A_doubtful_list_is_logged_with_its_reading(string setting, string text, string reading) =>
        Assert.That(WarningsOf(setting, text), Has.One.Contains(reading));

    [TestCase("ShardDirectories", "/a, /b")]
    [TestCase("ShardDirectories", "/a;\n/b\n")]
    [TestCase("ShardDirectories", @"C:/a,D:\b")]
    [TestCase("ShardDirectories:0", "/Volumes/My Disk (1)/pci-0000:00:1f.2")]
    [TestCase("StorageNodes", "a:1,\r\nb:2\r\n")]
    public void A_plain_list_is_not_logged(string setting, string text) => Assert.That(WarningsOf(setting, text), Is.Empty);

    [Test]
    public async Task A_cluster_setting_says_how_it_has_read_a_doubtful_list()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });
        Assert.That((await node.Admin.SetSettingAsync("replica.forbid", "zone=a|zone=b")).Text, Does.Contain("no node can have"));
        Assert.That((await node.Admin.SetSettingAsync("replica.forbid", "zone=a zone=b")).Text, Does.Not.Contain("Warning"));
    }

    [TestCase("node.drained", "n7", "no node 'n7'")]
    [TestCase("backup.store", "nas", "backup store named 'nas'")]
    public async Task A_setting_cannot_name_what_the_cluster_does_not_have(string name, string value, string why)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });
        Assert.That(await node.Admin.SetSettingAsync(name, value, dryRun: true),
            Has.Property("IsPossible").False.And.Property("Text").Contains(why));
        await Assert.ThatAsync(() => node.Settings.SetAsync(name, value),
            Throws.TypeOf<ConfigurationException>().With.Message.Contains(why));
    }

    // The open is refused, so that nothing is created or dialled.
    private static List<string> WarningsOf(string setting, string text)
    {
        using TestLog log = new();
        Assert.Throws<ConfigurationException>(
            () => ShardForgeCluster.Open(Read((setting, text)) with { ShardCount = 0, LoggerFactory = log }));
        return [.. log.With("check the setting")];
    }

    private static ShardForgeConfig Read(params (string Name, string Text)[] settings) => new ConfigurationBuilder()
        .AddInMemoryCollection(settings.Select(static setting => KeyValuePair.Create($"ShardForge:{setting.Name}", (string?)setting.Text)))
        .Build().GetShardForgeConfig();
}
