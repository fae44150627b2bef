using System.Net;
using Microsoft.Extensions.Configuration;
using ShardForge.Admin;
using ShardForge.Cli;
using ShardForge.Hosting;
using ShardForge.Tests.Cli;
using ShardForge.Tests.Cluster;

namespace ShardForge.Tests.Hosting;

/// <summary>Durations, sizes, lists and switches mean the same in the configuration, in cluster settings and in flags.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class TypedSettingTests
{
    private const long MiB = 1 << 20;

    [TestCase("0", 0)]
    [TestCase("0s", 0)]
    [TestCase("30s", 30)]
    [TestCase(" 30 S\n", 30)]
    [TestCase("250ms", 0.25)]
    [TestCase("1.5h", 5400)]
    [TestCase("1h30m", 5400)]
    [TestCase("1 hour 30 min", 5400)]
    [TestCase("2w", 1_209_600)]
    [TestCase("00:30", 1800)]
    [TestCase("00:00:30", 30)]
    [TestCase("1.00:00:00", 86_400)]
    [TestCase("1:00:00:00", 86_400)]
    public void A_duration_is_read(string text, double seconds)
    {
        ShardForgeConfig config = Read(("StopTimeout", text), ("ColdStorage:After", text), ("Postgres:LoginTimeout", text));
        TimeSpan[] read =
            [config.StopTimeout, config.ColdStorage!.After, config.Postgres!.LoginTimeout, ClusterSetting.HistoryWindow.Parse(text)];
        Assert.That(read, Is.All.EqualTo(TimeSpan.FromSeconds(seconds)));
    }

    [TestCase("536870912", 512 * MiB)]
    [TestCase("512MiB", 512 * MiB)]
    [TestCase("512 mib\n", 512 * MiB)]
    [TestCase("512Mi", 512 * MiB)]
    [TestCase("1Gi", 1024 * MiB)]
    [TestCase("1.5GiB", 1536 * MiB)]
    [TestCase("64MiB/s", 64 * MiB)]
    [TestCase("100000 B", 100_000)]
    [TestCase("1G", 1_000_000_000)]
    [TestCase("512MB", 512_000_000)]
    public void A_size_is_read(string text, long bytes)
    {
        ShardForgeConfig config = Read(("MemoryBytes", text), ("Limits:ValueBytesMax", text), ("StorageResources:BlockCacheBytes", text));
        long?[] read =
        [
            config.MemoryBytes, config.Limits.ValueBytesMax, config.StorageResources.BlockCacheBytes,
            ClusterSetting.MaxShardBytes.Parse(text),
        ];
        Assert.That(read, Is.All.EqualTo(bytes));
    }

    [Test]
    public void Every_setting_in_bytes_takes_a_unit()
    {
        string[] names =
        [
            .. SettingsReader.Node.Keys, .. SettingsReader.Limits.Keys.Select(static name => $"Limits:{name}"),
            .. SettingsReader.Resources.Keys.Select(static name => $"StorageResources:{name}"),
            .. SettingsReader.ColdStorage.Keys.Select(static name => $"ColdStorage:{name}"),
        ];
        foreach (string name in names.Where(static name => name.Contains("Bytes", StringComparison.Ordinal)))
            Assert.That(() => Read((name, "1Mi")), Throws.Nothing, name);
    }

    [TestCase("StopTimeout", "30", "is not a duration")]
    [TestCase("StopTimeout", "", "is not a duration")]
    [TestCase("StopTimeout", "1,5s", "is not a duration")]
    [TestCase("StopTimeout", "1h30", "is not a duration")]
    [TestCase("StopTimeout", "99999999999999999999999999w", "is not a duration")]
    [TestCase("HistoryWindow", "6M", "is not a duration")]
    [TestCase("MemoryBytes", "GiB", "is not a size")]
    [TestCase("MemoryBytes", "1.5", "is not a size")]
    [TestCase("MemoryBytes", "30s", "is not a size")]
    [TestCase("MemoryBytes", "999999999999999TiB", "is not a size")]
    [TestCase("Limits:ValueBytesMax", "2Gi", "is out of range")]
    [TestCase("Limits:ValueBytesMax", "none", "is not a size")]
    [TestCase("Enlist", "perhaps", "is neither true nor false")]
    [TestCase("Labels", "zone", "does not have the form name=value")]
    public void A_text_that_cannot_be_read_is_refused_with_its_setting(string name, string text, string why) => Assert.That(
        () => Read((name, text)),
        Throws.InstanceOf<ConfigurationException>().With.Message.Contain(name).And.Message.Contain($"'{text}' {why}"));

    [Test]
    public void Switches_and_absent_limits_can_be_written_in_a_variable()
    {
        ShardForgeConfig config = Read(("Enlist", "1"), ("LocalAdministration", "Off"), ("ShareDirectory", "yes"),
            ("MaxShardBytes", "None"));
        Assert.That(config is { Enlist: true, LocalAdministration: false, ShareDirectory: true, MaxShardBytes: null });
    }

    [Test]
    public void A_list_is_read([Values("{0},{1}", "{0}; {1};", "{0}\n{1}\n", "{0},\r\n  {1},\r\n")] string form)
    {
        string List(string first, string second) => string.Format(provider: null, form, first, second);
        ShardForgeConfig config = Read(("Join", List("a:1", "[::1]:2")), ("Members", List("n1=a:1", "n2 = [::1]:2")),
            ("ShardDirectories", List("/disk a", "/b")), ("Labels", List("zone=a", "disk=ssd")),
                ("PeerTls:PinnedThumbprints", List("AB", "CD")));
        EndPoint[] addresses = [new DnsEndPoint("a", 1), IPEndPoint.Parse("[::1]:2")];
        Assert.That(config.Join, Is.EqualTo(addresses));
        Assert.That((EndPoint[])[config.Members["n1"], config.Members["n2"]], Is.EqualTo(addresses));
        Assert.That(string.Join('|', config.ShardDirectories), Is.EqualTo("/disk a|/b"));
        Assert.That((config.Labels["zone"], config.Labels["disk"]), Is.EqualTo(("a", "ssd")));
        Assert.That(string.Join('|', config.PeerTls!.PinnedThumbprints!()), Is.EqualTo("AB|CD"));
        Assert.That(ClusterSetting.LeaderPreference.Parse(List("zone=a", "zone=b")), Is.EqualTo("zone=a,zone=b"));
    }

    [Test]
    public void Storage_nodes_are_also_separated_by_white_space([Values(";", "\n", "\r\n", " ", "\t")] string separator) => Assert.That(
        ShardForge.Metadata.Members.ListedNode.ParseList(string.Join(separator, "a.internal:1", "node b = [::1]:2", "10.0.0.3:3"))
            .Select(static node => node.Name),
        Is.EqualTo((string[])["a", "node b", "10.0.0.3:3"]));

    [Test]
    public void A_host_name_can_be_absolute()
    {
        const string Host = "shop-0.shop.default.svc.cluster.local.";
        Assert.That(Read(("Join", $"{Host}:7400")).Join.Single(), Is.EqualTo(new DnsEndPoint(Host, 7400)));
        Assert.That(() => Read(("Join", "10.0.0.256.:7400")), Throws.InstanceOf<ConfigurationException>());
    }

    [Test]
    public void An_unset_variable_in_a_list_of_disks_is_refused() => Assert.That(
        () => ShardForgeCluster.Open(Read(("DataDirectory", "unused"), ("ShardDirectories", "/a,"))),
        Throws.InstanceOf<ConfigurationException>().With.Message.Contain("blank entry"));

    [Test]
    public async Task A_doubtful_text_keeps_its_meaning_and_is_logged_with_its_reading()
    {
        using TestLog log = new();
        ShardForgeConfig config = Read(("ShardCount", "1"), ("StopTimeout", "00:30"), ("OperationTimeout", "00:00:30"),
            ("HistoryWindow", "00:00"), ("Durable", "false"),
            ("MaxShardBytes", "1GB"), ("MoveBytesPerSecond", "1GiB"));
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(config with { LoggerFactory = log });
        Assert.That(log.With("check the setting"), Has.Count.EqualTo(2));
        Assert.That(log.With("check the setting"),
            Has.One.Contains("StopTimeout: '00:30' was read as hours and minutes, which is 30 minutes"));
        Assert.That(log.With("check the setting"), Has.One.Contains("MaxShardBytes: '1GB' was read as 1,000,000,000 bytes"));

        Assert.That((await node.Admin.SetSettingAsync("history.window", "01:30")).Text, Does.Contain("01:30:00").And.Contain("90 minutes"));
        Assert.That(log.With("check the setting"), Has.One.Contains("history.window: '01:30' was read as hours and minutes"));
    }

    [Test]
    public void A_doubtful_path_is_logged_also_if_the_open_fails(
        [Values("~/data", "$HOME/data", "%APPDATA%/data", "\"/data\"")] string path)
    {
        using TestLog log = new();
        Assert.Throws<ConfigurationException>(
            () => ShardForgeCluster.Open(new() { DataDirectory = path, ShardCount = 0, LoggerFactory = log }));
        Assert.That(log.With("check the setting"),
            Has.One.Contains($"DataDirectory: '{path}' was read as a relative path, which is {Path.GetFullPath(path)}"));
    }

    [TestCase("""{ "ShardForge": { "ClusterSecret": "" } }""", "ClusterSecret is empty")]
    [TestCase("""{ "ShardForge": { "AdditionalClusterSecrets": [""] } }""", "AdditionalClusterSecrets:0 is empty")]
    [TestCase("""{ "ShardForge": { "Join": "," } }""", "Join is empty")]
    [TestCase("""{ "ShardForge": { "Join": "[]" } }""", "Join is empty")]
    [TestCase("""{ "ShardForge": { "Encryption": "" } }""", "Encryption must be a section")]
    [TestCase("""{ "ShardForge": { "BackupStores": { "nas": { "Passphrase": "" } } } }""", "Passphrase is empty")]
    [TestCase("""{ "ShardForge": { "Postgres": { "AdministratorPassword": "" } } }""", "AdministratorPassword is empty")]
    [TestCase("""{ "ShardForge": { "NodeId": "n1" }, "LogDirectory": "log" }""", "LogDirectory is in the wrong place")]
    [TestCase("""{ "ShardForge": { "NodeId": "n1" }, "Encryption": { "Passphrase": "x" } }""", "Encryption is in the wrong place")]
    [TestCase("""{ "ShardForge": { "ShardCount": 1 }, "Postgres": { "Host": "old" }, "Limits": { "Uploads": 5 } }""", "ShardCount is 0")]
    [TestCase("""{ "ShardForge": { "StorageNodes": ["a:1"] } }""", "ShardCount is 0")]
    public async Task The_file_of_serve_has_no_empty_secret_and_no_stray_setting_and_yields_to_flags(string json, string message)
    {
        using TempFolder folder = new();
        string file = Path.Combine(folder, "node.json");
        await File.WriteAllTextAsync(file, json);

        // With no shards, the node opens in no case.
        ToolRun run = await ToolRun.CallAsync(
            "serve", "--settings", file, "--data", Path.Combine(folder, "data"), "--shards", "0", "--storage-nodes", "127.0.0.1:1");
        Assert.That(run.Error, Does.Contain(message));
    }

    [Test]
    public async Task Flags_take_units()
    {
        using TempFolder folder = new();
        string data = Path.Combine(folder, "data"), store = Path.Combine(folder, "store");
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { DataDirectory = data, ShardCount = 1 });
        await ToolRun.ReadAsync("put", "k", "v", "--expires-in", "1h30m", "--timeout", "2 min", "--data", data);
        await using AdminConnection admin = (await AdminConnection.TryOpenAsync(data))!;
        ScanEntry written = await admin.ScanAsync(KeyRange.All).SingleAsync();
        Assert.That(written.ExpiresAt - DateTimeOffset.UtcNow, Is.InRange(TimeSpan.FromHours(1), TimeSpan.FromHours(2)));
        await ToolRun.ReadAsync("backup", "create", store, "--chain", "c", "--rate", "1Gi", "--data", data);
        await ToolRun.ReadAsync("backup", "prune", store, "--chain", "c", "--keep-for", "2w");
        ToolRun doubtful = await ToolRun.CallAsync("status", "--timeout", "00:30", "--data", data);
        Assert.That(doubtful.Code, Is.EqualTo(ExitCode.Usage));
        Assert.That(doubtful.Error, Does.Contain("hours and minutes, or minutes and seconds"));
    }

    private static ShardForgeConfig Read(params (string Name, string Text)[] settings) => new ConfigurationBuilder()
        .AddInMemoryCollection(settings.Select(static setting => KeyValuePair.Create($"ShardForge:{setting.Name}", (string?)setting.Text)))
        .Build().GetShardForgeConfig();
}
