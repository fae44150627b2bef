using System.Collections;
using System.Net;
using System.Reflection;
using System.Security.Cryptography.X509Certificates;
using System.Text;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Options;
using ShardForge.Hosting;
using ShardForge.Storage;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Network;

namespace ShardForge.Tests.Hosting;

/// <summary>Tests settings from a file, read by the library's own reader and by the standard configuration binder.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class ConfigurationTests
{
    private const string Whole = """
        {
          "ClusterName": "orders", "NodeId": "n1", "DataDirectory": "/var/lib/orders",
          "ListenEndPoint": "10.0.0.1:7400",
          "Members": { "n1": "10.0.0.1:7400", "n2": "[fd00::2]:7400", "n3": "n3.example:7400" },
          "AdvertisedEndPoint": "n1.example:7400",
          "ShardCount": 16, "MaxShardBytes": null, "MoveBytesPerSecond": 1048576, "ReplicationFactor": 3, "MemoryBytes": 268435456,
          "PartitionRule": "UpTo(/)", "HistoryWindow": "01:00:00", "OperationTimeout": "00:00:02", "StorageEngine": "Sqlite",
          "Limits": { "KeyBytesMax": 100, "ValueBytesMax": 101, "TransactionBytesMax": 102, "ScanPageBytesMax": 103, "FeedBufferBytesMax": 104, "ProposalBytesMax": 105,
                      "ShardLocksMax": 106, "TransactionLocksMax": 107, "PeerRequestsMax": 108, "PeerQueueBytesMax": 109,
                      "StatementBytesMax": 110, "AllStatementsBytesMax": 111 },
          "StorageResources": { "BlockCacheBytes": 1, "WriteBufferBytes": 2, "BackgroundJobs": 3, "CompactionBytesPerSecond": 4 },
          "PeerTls": { "CertificateFile": "a.pem", "KeyFile": "a.key", "TrustedRootsFile": "roots.pem", "Revocation": "Offline" }
        }
        """;

    private static IConfiguration Json(string json, string? section = "ShardForge") =>
        new ConfigurationBuilder().AddJsonStream(
            new MemoryStream(Encoding.UTF8.GetBytes(section is null ? json : $$"""{ "{{section}}": {{json}} }"""))).Build();

    private static ShardForgeConfig Bound(IConfiguration configuration) => configuration.GetSection("ShardForge").Get<ShardForgeConfig>()!;

    private static ShardForgeConfig Configured(IConfiguration configuration)
    {
        ServiceCollection services = new();
        services.Configure<ShardForgeConfig>(configuration.GetSection("ShardForge"));
        using ServiceProvider provider = services.BuildServiceProvider();
        return provider.GetRequiredService<IOptions<ShardForgeConfig>>().Value;
    }

    private static readonly Dictionary<string, Func<IConfiguration, ShardForgeConfig>> s_readers = new()
    {
        ["reader"] = static configuration => configuration.GetShardForgeConfig(),
        ["binder"] = Bound,
        ["options"] = Configured,
    };

    private static IEnumerable<string> Readers => s_readers.Keys;

    [TestCaseSource(nameof(Readers))]
    public void Every_setting_that_a_file_can_hold_is_read(string reader)
    {
        ShardForgeConfig read = s_readers[reader](Json(Whole));
        Assert.Multiple(() =>
        {
            Assert.That(read.ListenEndPoint, Is.EqualTo(IPEndPoint.Parse("10.0.0.1:7400")));
            Assert.That(read.Members, Is.EquivalentTo(new Dictionary<string, EndPoint>
            {
                ["n1"] = IPEndPoint.Parse("10.0.0.1:7400"),
                ["n2"] = IPEndPoint.Parse("[fd00::2]:7400"),
                ["n3"] = new DnsEndPoint("n3.example", 7400),
            }));
            Assert.That(read.AdvertisedEndPoint, Is.EqualTo(new DnsEndPoint("n1.example", 7400)));
            Assert.That((read.ClusterName, read.NodeId, read.DataDirectory), Is.EqualTo(("orders", "n1", "/var/lib/orders")));
            Assert.That(
                (read.ShardCount, read.MaxShardBytes, read.MoveBytesPerSecond, read.ReplicationFactor),
                Is.EqualTo((16, (long?)null, 1048576L, 3)));
            Assert.That(read.MemoryBytes, Is.EqualTo(256L << 20));
            Assert.That(read.PartitionRule, Is.EqualTo(PartitionRule.UpTo((byte)'/')));
            Assert.That((read.HistoryWindow, read.OperationTimeout), Is.EqualTo((TimeSpan.FromHours(1), TimeSpan.FromSeconds(2))));
            Assert.That(read.StorageEngine.Name, Is.EqualTo(StorageEngines.Sqlite().Name));
            Assert.That(read.Limits, Is.EqualTo(new Limits
            {
                KeyBytesMax = 100,
                ValueBytesMax = 101,
                TransactionBytesMax = 102,
                ScanPageBytesMax = 103,
                FeedBufferBytesMax = 104,
                ProposalBytesMax = 105,
                ShardLocksMax = 106,
                TransactionLocksMax = 107,
                PeerRequestsMax = 108,
                PeerQueueBytesMax = 109,
                StatementBytesMax = 110,
                AllStatementsBytesMax = 111,
            }));
            Assert.That(read.StorageResources,
                Is.EqualTo(new StorageResourceOptions
                {
                    BlockCacheBytes = 1,
                    WriteBufferBytes = 2,
                    BackgroundJobs = 3,
                    CompactionBytesPerSecond = 4
                }));
            Assert.That((read.PeerTls!.CertificateFile, read.PeerTls.KeyFile, read.PeerTls.TrustedRootsFile, read.PeerTls.Revocation),
                Is.EqualTo(("a.pem", "a.key", "roots.pem", System.Security.Cryptography.X509Certificates.X509RevocationMode.Offline)));
        });
        Assert.That(Limits.Default.KeyBytesMax, Is.EqualTo(8 * 1024), "the defaults of everybody");
    }

    [TestCaseSource(nameof(Readers))]
    public void Join_is_a_list_or_a_comma_separated_string_and_missing_settings_keep_their_defaults(string reader)
    {
        EndPoint[] expected = [IPEndPoint.Parse("10.0.0.1:7400"), new DnsEndPoint("n2", 7401)];
        foreach (string json in new[] { """["10.0.0.1:7400", "n2:7401"]""", "\"10.0.0.1:7400, n2:7401\"" })
            Assert.That(s_readers[reader](Json($$"""{ "Join": {{json}} }""")).Join, Is.EqualTo(expected));
        ShardForgeConfig read = s_readers[reader](Json("""{ "NodeId": "n9", "Members": {} }"""));
        Assert.That((read.Join.Count, read.Members.Count, read.ShardCount, read.NodeId), Is.EqualTo((0, 0, 8, "n9")));
    }

    [Test]
    public void An_invalid_address_is_an_error_that_names_the_setting_and_the_text(
        [Values("5000", "10.0.0.5", "10.0.0.256:1", "10.5:1", "::1:5000", "[::1]", "[10.0.0.1]:1", "http://a:1", "a b:1", "a:65536", "a:-1",
            ":5000", "a:")] string text, [ValueSource(nameof(Readers))] string reader)
    {
        foreach ((string setting, string json) in new[]
        {
            ("ListenEndPoint", $$"""{ "ListenEndPoint": "{{text}}" }"""),
            ("n1", $$"""{ "Members": { "n1": "{{text}}" } }"""),
            ("Join", $$"""{ "Join": "{{text}}" }"""),
            ("AdvertisedEndPoint", $$"""{ "AdvertisedEndPoint": "{{text}}" }"""),
        })
        {
            Exception error = Assert.Catch(() => ShardForgeCluster.Open(s_readers[reader](Json(json))))!;
            Assert.That(error.ToString(), Does.Contain(setting).And.Contain($"'{text}'"));
        }
    }

    [TestCase("""{ "ListenEndpont": "10.0.0.1:1" }""", "ShardForge:ListenEndpont is not a setting. Did you mean ListenEndPoint?")]
    [TestCase("""{ "HistoryWindow": "24:00:00" }""", "'24:00:00' is not a duration.")]
    [TestCase("""{ "Join": "" }""", "ShardForge:Join is empty.")]
    [TestCase("""{ "ListenEndPoint": "" }""", "'' is not a valid node address")]
    [TestCase("""{ "Directory": "a" }""", "ShardForge:Directory is not a setting.")]
    [TestCase("""{ "Limits": { "KeyByteMax": 1 } }""", "ShardForge:Limits:KeyByteMax is not a setting. Did you mean KeyBytesMax?")]
    [TestCase("""{ "TimeProvider": "x" }""", "can only be set in code")]
    [TestCase("""{ "PeerTls": { "Certificate": "a.pem" } }""", "set CertificateFile")]
    [TestCase("""{ "OperationTimeout": "5" }""", "00:00:05")]
    [TestCase("""{ "ShardCount": "8 KiB" }""", "'8 KiB' is not a whole number")]
    [TestCase("""{ "ShardCount": { "a": 1 } }""", "must be a single value")]
    [TestCase("""{ "Members": "n1" }""", "'n1'")]
    [TestCase("""{ "StorageEngine": "rocksdb" }""", "'rocksdb' is not a built-in storage engine")]
    [TestCase("""{ "PartitionRule": "FixedLength(0)" }""", "'FixedLength(0)' is not a partition rule")]
    public void An_invalid_setting_is_rejected_with_a_hint(string json, string message) =>
        Assert.That(
            Assert.Throws<ConfigurationException>(() => new ServiceCollection().AddShardForge(Json(json)))!.Message,
            Does.Contain(message).And.Contain("Nothing was opened or changed."));

    [TestCase("ClusterSecret")]
    [TestCase("AdditionalClusterSecrets")]
    [TestCase("AdditionalClusterSecrets:0")]
    [TestCase("Encryption:Passphrase")]
    [TestCase("Encryption:EarlierPassphrases")]
    [TestCase("Encryption:EarlierPassphrases:0")]
    [TestCase("BackupStores:nas:Passphrase")]
    [TestCase("Postgres:AdministratorPassword")]
    public void An_empty_secret_is_refused(string setting) => Assert.That(
        () => new ConfigurationBuilder().AddCommandLine([$"--ShardForge:{setting}="]).Build().GetShardForgeConfig(),
        Throws.InstanceOf<ConfigurationException>().With.Message.StartsWith($"ShardForge:{setting} is empty"));

    [Test]
    public void An_empty_array_has_no_secrets() =>
        Assert.That(Json("""{ "AdditionalClusterSecrets": [] }""").GetShardForgeConfig().AdditionalClusterSecrets, Is.Empty);

    [TestCase("StorageNodes", """["p0:1", "p1:1"]""", "\"s0:1\"", "as one value in one source")]
    [TestCase("StorageNodes", "\"p0:1\"", """["s0:1"]""", "as one value in one source")]
    [TestCase("StorageNodes", """["p0:1"]""", "null", "as one value in one source")]
    [TestCase("StorageNodes", """["p0:1"]""", "[]", "as one value in one source")]
    [TestCase("StorageNodes", """["p0:1", "p1:1"]""", """["s0:1"]""", "more in an earlier one")]
    [TestCase("Join", """["p0:1"]""", "\"s0:1\"", "as one value in one source")]
    [TestCase("Members", """{ "p": "p0:1" }""", "\"s=s0:1\"", "as one value in one source")]
    [TestCase("AdditionalClusterSecrets", """["old"]""", "\"older\"", "as one value in one source")]
    public void A_list_that_a_later_source_cannot_replace_is_refused(string setting, string first, string second, string why) =>
        Assert.That(() => InLayers(setting, first, second),
            Throws.InstanceOf<ConfigurationException>().With.Message.Contain(setting).And.Message.Contain(why));

    [TestCase("""["s0:1", "s1:1"]""", "s0:1,s1:1")]
    [TestCase("""{ "1": "s1:1" }""", "p0:1,s1:1")]
    public void A_later_source_replaces_a_whole_array_or_one_entry(string second, string expected) =>
        Assert.That(InLayers("StorageNodes", """["p0:1", "p1:1"]""", second).StorageNodes, Is.EqualTo(expected));

    [Test]
    public void Members_that_a_later_source_cannot_remove_are_refused([Values("null", "{}", "\"\"")] string second) => Assert.That(
        () => InLayers("Members", """{ "p0": "p0:1", "p1": "p1:1" }""", second),
        Throws.InstanceOf<ConfigurationException>().With.Message.Contain("neither replaces the other"));

    [TestCase("Encryption:Passphrase")]
    [TestCase("PeerTls:CertificateFile")]
    [TestCase("Postgres:RequireTls")]
    [TestCase("BackupStores:nas:Folder")]
    [TestCase("StorageNodes")]
    [TestCase("SHARDFORGE_STORAGENODES")]
    [TestCase("ShardForge_Encryption:Passphrase")]
    [TestCase("Logging:ShardForge:Encryption:Passphrase")]
    public void A_setting_outside_the_section_is_refused(string key) => Assert.That(
        () => Beside(key), Throws.InstanceOf<ConfigurationException>().With.Message.Contain("wrong place"));

    [TestCase("Encryption:Key")]
    [TestCase("Postgres:Host")]
    [TestCase("DataDirectory")]
    [TestCase("SHARDFORGE_POSTGRES")]
    [TestCase("SHARDFORGE_ENABLED")]
    [TestCase("Features:ShardForge:Enabled")]
    [TestCase("Logging:LogLevel:ShardForge")]
    public void The_applications_own_settings_are_left_alone(string key) => Assert.That(() => Beside(key), Throws.Nothing);

    private static ShardForgeConfig Beside(string key) => new ConfigurationBuilder()
        .AddCommandLine(["--ShardForge:Postgres:TrustLocal=true", $"--{key}=true"]).Build().GetShardForgeConfig();

    private static ShardForgeConfig InLayers(string setting, params string[] values) => values.Aggregate(
        (IConfigurationBuilder)new ConfigurationBuilder(),
        (sources, value) => sources.AddJsonStream(
            new MemoryStream(Encoding.UTF8.GetBytes($$"""{ "ShardForge": { "{{setting}}": {{value}} } }"""))))
        .Build().GetShardForgeConfig();

    [Test]
    public void A_listener_that_is_null_is_not_opened()
    {
        ShardForgeConfig alone = Json("""{ "NodeId": "n1", "Postgres": null, "PeerTls": null }""").GetShardForgeConfig();
        Assert.That(alone is { Postgres: null, PeerTls: null });
        const string On = """{ "ShardForge": { "Postgres": { "TrustLocal": true } } }""";
        const string Off = """{ "ShardForge": { "Postgres": null } }""";
        Assert.That((Layered(On, Off).Postgres is null, Layered(Off, On).Postgres is null), Is.EqualTo((true, false)));

        static ShardForgeConfig Layered(string first, string second) => new ConfigurationBuilder()
            .AddJsonStream(new MemoryStream(Encoding.UTF8.GetBytes(first))).AddJsonStream(new MemoryStream(Encoding.UTF8.GetBytes(second)))
            .Build().GetShardForgeConfig();
    }

    [Test]
    public void A_missing_section_is_an_error_and_not_an_in_memory_node()
    {
        IConfiguration configuration = Json("{ \"NodeId\": \"n1\" }", "Shardforge2");
        Assert.That(
            () => new ServiceCollection().AddShardForge(configuration),
            Throws.InstanceOf<ConfigurationException>().With.Message.Contain("'ShardForge'"));
        Assert.That(
            () => new ServiceCollection().AddShardForge(configuration.GetSection("Shard")),
            Throws.InstanceOf<ConfigurationException>().With.Message.Contain("'Shard'"));
    }

    [Test]
    public async Task A_host_takes_the_whole_configuration()
    {
        HostApplicationBuilder builder = Host.CreateEmptyApplicationBuilder(null);
        builder.Configuration.AddCommandLine(["--ShardForge:NodeId=n7", "--ShardForge:ShardCount=1", "--ShardForge:Durable=false"]);
        builder.Services.AddShardForge(builder.Configuration);
        using IHost host = builder.Build();
        await host.StartAsync();
        Assert.That(host.Services.GetRequiredService<ShardForgeCluster>().NodeId, Is.EqualTo("n7"));
        await host.StopAsync();
    }

    [Test]
    public void A_test_host_can_change_settings_as_arguments_and_after_the_registration()
    {
        HostApplicationBuilder builder = Host.CreateEmptyApplicationBuilder(null);
        builder.Configuration.AddCommandLine(
            ["--ShardForge=", "--ShardForge:NodeId=early", "--ShardForge:ShardCount=1", "--ShardForge:Durable=false"]);
        builder.Services.AddShardForge(builder.Configuration);
        builder.Configuration.AddInMemoryCollection([new("ShardForge:NodeId", "late")]);
        using IHost host = builder.Build();
        Assert.That(host.Services.GetRequiredService<ShardForgeCluster>().NodeId, Is.EqualTo("late"));
    }

    [Test]
    public void The_configuration_reader_knows_every_setting()
    {
        Check<ShardForgeConfig>(SettingsReader.Node);
        Check<Limits>(SettingsReader.Limits);
        Check<StorageResourceOptions>(SettingsReader.Resources);
        Check<PeerTlsOptions>(SettingsReader.Tls);
        Check<ColdStorageOptions>(SettingsReader.ColdStorage);
        Check<ShardForge.Backup.EncryptionOptions>(SettingsReader.Encryption);
        Check<ShardForge.Backup.BackupStoreOptions>(SettingsReader.BackupStore);
        Check<ShardForge.Sql.PostgresListenerOptions>(SettingsReader.Postgres);

        static void Check<T>(IDictionary table) =>
            Assert.That(table.Keys, Is.EquivalentTo(typeof(T).GetProperties(BindingFlags.Public | BindingFlags.Instance)
                .Select(static property => property.Name)));
    }

    [Test]
    public void A_partition_rule_round_trips_through_its_text()
    {
        foreach (PartitionRule rule in new[] { PartitionRule.WholeKey, PartitionRule.FixedLength(8), PartitionRule.UpTo(0), PartitionRule.UpTo((byte)'/') })
            Assert.That(PartitionRule.Parse(rule.ToString()), Is.EqualTo(rule));
    }

    [Test]
    public async Task A_renewed_certificate_file_is_reloaded_and_a_partial_renewal_is_not()
    {
        using TempFolder folder = new();
        string certificate = Path.Combine(folder, "node.pem"), key = Path.Combine(folder, "node.key"), roots = Path.Combine(
            folder, "roots.pem");
        using X509Certificate2 authority = TestCertificates.Authority("a");
        using X509Certificate2 first = TestCertificates.SignedBy(authority, "first");
        using X509Certificate2 second = TestCertificates.SignedBy(authority, "second");
        DateTime at = DateTime.UtcNow;
        await File.WriteAllTextAsync(roots, authority.ExportCertificatePem());
        Write(certificate, first.ExportCertificatePem());
        Write(key, first.GetECDsaPrivateKey()!.ExportPkcs8PrivateKeyPem());

        PeerTlsOptions options = new PeerTlsOptions { CertificateFile = certificate, KeyFile = key, TrustedRootsFile = roots }.WithFilesAsFunctions();
        options.Validate();
        Assert.That(options.Certificate().Subject, Is.EqualTo("CN=first"));
        Assert.That(options.TrustedRoots!()[0].Subject, Is.EqualTo("CN=a"));

        Write(certificate, second.ExportCertificatePem());
        Assert.That(options.Certificate().Subject, Is.EqualTo("CN=first"));
        Write(key, second.GetECDsaPrivateKey()!.ExportPkcs8PrivateKeyPem());
        Assert.That(options.Certificate().Subject, Is.EqualTo("CN=second"));
        Assert.That(options.Certificate().HasPrivateKey);

        // Gives each write a later modification time than the one before, however coarse the file system's clock is.
        void Write(string path, string text)
        {
            File.WriteAllText(path, text);
            File.SetLastWriteTimeUtc(path, at += TimeSpan.FromSeconds(2));
        }
    }

    [TestCase(null, null, "needs one of")]
    [TestCase("missing.pem", null, "gives no certificate")]
    public void Unusable_TLS_files_are_rejected_at_open(string? certificate, string? key, string message)
    {
        ShardForgeConfig config =
            new()
            {
                Durable = false,
                PeerTls = new PeerTlsOptions { CertificateFile = certificate, KeyFile = key, TrustedRootsFile = "missing.pem" },
            };
        Assert.That(() => ShardForgeCluster.Open(config), Throws.InstanceOf<ConfigurationException>().With.Message.Contain(message));
    }
}
