using System.Security.Cryptography;
using System.Text;
using Microsoft.AspNetCore.DataProtection;
using Microsoft.AspNetCore.DataProtection.KeyManagement;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using ShardForge.Backup;
using ShardForge.Hosting;
using ShardForge.Testing;

namespace ShardForge.Tests.AspNetCore;

/// <summary>The keys of Data Protection, in hosts of this process. Each start of a single host opens the test's directory again.</summary>
public sealed class DataProtectionTests
{
    private const string Ring = "dataprotection/postgres/shop";

    private static readonly string s_old = NewSecret(), s_new = NewSecret(), s_newest = NewSecret();

    private DirectoryInfo _folder = null!;

    [SetUp]
    public void CreateFolder() => _folder = Directory.CreateTempSubdirectory("keys-");

    [TearDown]
    public void DeleteFolder() => _folder.Delete(recursive: true);

    [Test]
    public async Task Copies_that_all_find_no_usable_key_agree_on_one([Values] bool isRevoked)
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(
            new() { ElectionTimeout = TimeSpan.FromSeconds(2), OperationTimeout = TimeSpan.FromSeconds(30) });
        if (isRevoked)
        {
            using IHost earlier = CreateOn(cluster[0]);
            Protect(earlier);
            KeysOf(earlier).RevokeAllKeys(DateTimeOffset.UtcNow);
        }

        // Data Protection calls the sink between its reading of the keys and its storing of the new one.
        using Barrier allHaveRead = new(cluster.Count);
        IHost[] copies = [.. Enumerable.Range(0, cluster.Count).Select(node => CreateOn(cluster[node], new Sink(allHaveRead)))];
        string[] cookies = await Task.WhenAll(copies.Select(static copy => Task.Factory.StartNew(
            () => Protect(copy), CancellationToken.None, TaskCreationOptions.LongRunning, TaskScheduler.Default)));

        Assert.That(KeysOf(copies[0]).GetAllKeys().Count(static key => !key.IsRevoked), Is.EqualTo(1), $"seed {cluster.Seed}");
        Assert.That(copies.SelectMany(copy => cookies.Select(cookie => Unprotect(copy, cookie))), Is.All.EqualTo("ada"));
        Array.ForEach(copies, static copy => copy.Dispose());
    }

    [Test]
    public async Task A_key_that_the_application_creates_is_stored_beside_one_that_it_has_not_seen()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        using IHost first = CreateOn(node), second = CreateOn(node);
        Protect(first);
        Protect(second);
        Guid[] created = [.. new[] { first, second }.Select(
            static host => KeysOf(host).CreateNewKey(DateTimeOffset.UtcNow, DateTimeOffset.UtcNow.AddDays(30)).KeyId)];
        Assert.That(KeysOf(first).GetAllKeys().Select(static key => key.KeyId).ToList(), Has.Count.EqualTo(3).And.SupersetOf(created));
    }

    [Test]
    public async Task The_keys_are_not_stored_as_plain_text()
    {
        using IHost host = await StartAsync([s_old]);
        string id = KeysOf(host).GetAllKeys().Single().KeyId.ToString();
        List<KeyValuePair<byte[], byte[]>> stored = await NodeOf(host).ScanAsync(KeyRange.Prefix("dataprotection/")).ToListAsync();
        Assert.That(Encoding.Latin1.GetString(stored.Single().Value), Does.Not.Contain("masterKey").And.Not.Contain(id));
    }

    [Test]
    public async Task A_cookie_outlasts_a_rotation_of_the_secret_after_which_the_old_one_decrypts_nothing()
    {
        string cookie = await ProtectAsync(s_old);

        // The second and the fourth are copies that have not yet been restarted for their step.
        foreach (string[] secrets in (string[][])[[s_new, s_old], [s_old], [s_new], [s_new, s_old], [s_new]])
            Assert.That(await UnprotectAsync(cookie, secrets), Is.EqualTo("ada"));
        await Assert.ThatAsync(() => StartAsync([s_old]), Throws.TypeOf<ConfigurationException>());
    }

    [Test]
    public async Task A_rotation_can_follow_one_that_was_given_up()
    {
        string cookie = await ProtectAsync(s_old);
        foreach (string[] secrets in (string[][])[[s_new, s_old], [s_old], [s_newest, s_old], [s_newest]])
            Assert.That(await UnprotectAsync(cookie, secrets), Is.EqualTo("ada"));
    }

    [Test]
    public async Task A_restored_cluster_with_another_secret_starts_with_the_old_secret_or_without_the_keys([Values] bool hasOldSecret)
    {
        FolderObjectStore store = new(Path.Combine(_folder.FullName, "backups"));
        string cookie;
        using (IHost original = await StartAsync([s_old], directory: "original"))
        {
            cookie = Protect(original);
            await NodeOf(original).BackupAsync(store, new() { Chain = "keys" });
        }

        await using (ShardForgeCluster restored = await OpenAsync())
            await restored.RestoreAsync(store, new() { Chain = "keys" });
        await Assert.ThatAsync(() => StartAsync([s_new]),
            Throws.TypeOf<ConfigurationException>().With.Message.Contain($"shardforge delete {Ring}"));

        if (hasOldSecret)
        {
            await UnprotectAsync(cookie, s_new, s_old);
            Assert.That(await UnprotectAsync(cookie, s_new), Is.EqualTo("ada"));
            return;
        }

        await using (ShardForgeCluster restored = await OpenAsync())
            await restored.DeleteAsync(Ring);
        Assert.That(await UnprotectAsync(await ProtectAsync(s_new), s_new), Is.EqualTo("ada"));

        Task<ShardForgeCluster> OpenAsync() =>
            ShardForgeCluster.OpenAsync(new() { DataDirectory = Path.Combine(_folder.FullName, "data"), ShardCount = 1 });
    }

    [Test]
    public Task A_node_with_data_and_without_a_secret_refuses_to_start() =>
        Assert.ThatAsync(() => StartAsync([]), Throws.TypeOf<ConfigurationException>().With.Message.Contain("ShardForge__ClusterSecret"));

    [Test]
    public async Task The_keys_and_revocations_of_an_earlier_store_are_copied_once()
    {
        DirectoryInfo plain = _folder.CreateSubdirectory("plain");
        await using ServiceProvider release = new ServiceCollection().AddDataProtection().SetApplicationName("shop")
            .PersistKeysToFileSystem(plain).Services.BuildServiceProvider();
        IKeyManager earlier = release.GetRequiredService<IKeyManager>();
        earlier.RevokeKey(earlier.CreateNewKey(DateTimeOffset.UtcNow.AddDays(-1), DateTimeOffset.UtcNow.AddDays(30)).KeyId);
        string cookie = release.GetDataProtector("login").Protect("ada");

        using (IHost both = await StartAsync([s_old], builder => builder.Services.AddDataProtection().PersistKeysToFileSystem(plain)))
        {
            Assert.That(release.GetDataProtector("login").Unprotect(Protect(both)), Is.EqualTo("ada"), "a copy of the earlier release");
            byte[]? stored = await NodeOf(both).GetAsync(Ring);
            Assert.That(KeysOf(both).GetAllKeys().Select(static key => key.IsRevoked), Is.EquivalentTo([true, false]));
            Assert.That(await NodeOf(both).GetAsync(Ring), Is.EqualTo(stored));
        }

        Assert.That(await UnprotectAsync(cookie, s_old), Is.EqualTo("ada"));
    }

    [Test]
    public async Task A_program_that_runs_for_another_database_refuses_the_cookie()
    {
        string cookie;
        using (IHost first = await StartAsync([s_old], static builder => builder.Configuration["ConnectionStrings:app"] = "Database=a"))
            cookie = Protect(first);
        using IHost second = await StartAsync([s_old], static builder => builder.Configuration["ConnectionStrings:app"] = "Database=b");
        Assert.That(() => Unprotect(second, cookie), Throws.TypeOf<CryptographicException>());
    }

    [Test]
    public async Task A_program_that_gets_a_second_database_has_to_name_the_first()
    {
        string cookie = await ProtectAsync(s_old);
        await Assert.ThatAsync(() => StartAsync([s_old], AddJobs),
            Throws.TypeOf<ConfigurationException>().With.Message.Contain("databases jobs and postgres"));
        using IHost host = await StartAsync([s_old], AddJobs, database: "postgres");
        Assert.That(Unprotect(host, cookie), Is.EqualTo("ada"));

        static void AddJobs(HostApplicationBuilder builder) => builder.AddShardForge("jobs", database: "jobs");
    }

    private static string NewSecret() => RandomNumberGenerator.GetHexString(64);

    private static string Protect(IHost host) => host.Services.GetDataProtector("login").Protect("ada");

    private static string Unprotect(IHost host, string cookie) => host.Services.GetDataProtector("login").Unprotect(cookie);

    private static IKeyManager KeysOf(IHost host) => host.Services.GetRequiredService<IKeyManager>();

    private static ShardForgeCluster NodeOf(IHost host) => host.Services.GetRequiredService<ShardForgeCluster>();

    private static IHost CreateOn(ShardForgeCluster node, IKeyEscrowSink? sink = null)
    {
        HostApplicationBuilder builder = Host.CreateEmptyApplicationBuilder(settings: null);
        IDataProtectionBuilder protection = builder.Services.AddSingleton(node).AddShardForgeDataProtection("shop");
        if (sink is not null)
            protection.AddKeyEscrowSink(sink);
        return builder.Build();
    }

    private async Task<string> ProtectAsync(params string[] secrets)
    {
        using IHost host = await StartAsync(secrets);
        return Protect(host);
    }

    private async Task<string> UnprotectAsync(string cookie, params string[] secrets)
    {
        using IHost host = await StartAsync(secrets);
        return Unprotect(host, cookie);
    }

    private async Task<IHost> StartAsync(
        string[] secrets, Action<HostApplicationBuilder>? configure = null, string directory = "data", string? database = null)
    {
        HostApplicationBuilder builder = Host.CreateEmptyApplicationBuilder(settings: null);
        builder.Configuration["ConnectionStrings:app"] = "Database=postgres";
        builder.Configuration["ShardForge:DataDirectory"] = Path.Combine(_folder.FullName, directory);
        builder.Configuration["ShardForge:SocketDirectory"] = Path.Combine(_folder.FullName, "socket");
        builder.Configuration["ShardForge:ShardCount"] = "1";
        foreach ((int index, string secret) in secrets.Index())
            builder.Configuration[index == 0 ? "ShardForge:ClusterSecret" : $"ShardForge:AdditionalClusterSecrets:{index - 1}"] = secret;
        configure?.Invoke(builder);
        builder.AddShardForge("app");
        builder.Services.AddShardForgeDataProtection("shop", database);
        IHost host = builder.Build();
        try
        {
            await host.StartAsync();
            return host;
        }
        catch
        {
            host.Dispose();
            throw;
        }
    }

    private sealed class Sink(Barrier barrier) : IKeyEscrowSink
    {
        public void Store(Guid keyId, System.Xml.Linq.XElement element) => Assert.That(barrier.SignalAndWait(TimeSpan.FromMinutes(2)));
    }
}
