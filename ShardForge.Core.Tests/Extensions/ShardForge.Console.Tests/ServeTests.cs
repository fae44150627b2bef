using System.Net;
using System.Net.Sockets;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text.Json.Nodes;
using Npgsql;

namespace ShardForge.Tests.WebConsole;

/// <summary>The commands <c>serve</c> and <c>demo</c>, as a user starts and stops them.</summary>
[Category("Slow")]
[Platform(Exclude = "Win", Reason = "The tests send SIGTERM.")]
public sealed class ServeTests
{
    private const string FreePorts = "--postgres 127.0.0.1:0 --http 127.0.0.1:0";

    private string _folder = "";

    [SetUp]
    public void CreateFolder() => _folder = Directory.CreateTempSubdirectory("shardforge-").FullName;

    [TearDown]
    public void DeleteFolder() => Directory.Delete(_folder, recursive: true);

    [Test]
    public async Task A_node_stops_cleanly_on_SIGTERM_and_comes_back_with_its_data_behind_a_password()
    {
        await using (ToolProcess first = new(_folder, $"serve --data data {FreePorts} --trust-local --node-id n1 --cluster orders "
            + "--shards 2 --labels zone=a --listen 127.0.0.1:0 --members n1=127.0.0.1:7400 --tikv 127.0.0.1:0"))
        {
            await first.WaitUntilReadyAsync();
            await QueryAsync(first.ConnectionString, "create table t (n int primary key); insert into t values (17)");
            using ConsoleClient local = new(first.Console);
            JsonNode status = await local.ReadAsync("status");
            Assert.That(((string?)status["overview"]!["cluster"], (int)status["shards"]!), Is.EqualTo(("orders", 2)));
            Assert.That((string?)status["overview"]!["nodes"]![0]!["id"], Is.EqualTo("n1"));
            Assert.That((string?)status["overview"]!["nodes"]![0]!["gateways"]!["TiKV"], Does.StartWith("http://127.0.0.1:"));
            Assert.That((bool)(await local.ReadAsync("user"))["allowActions"]!, Is.False);
            local.Http.DefaultRequestHeaders.Add("X-Forwarded-For", "10.0.0.1");
            Assert.That(await local.GetStatusAsync("data"), Is.EqualTo(HttpStatusCode.Forbidden), "a proxy is not a local client");
            Assert.That(await first.TerminateAsync(), Is.Zero, await first.Error);
        }

        await File.WriteAllTextAsync(Path.Combine(_folder, "node.json"), """
            { "ShardForge": { "DataDirectory": "data", "ClusterName": "orders", "NodeId": "overridden", "ListenEndPoint": "127.0.0.1:0",
              "ClusterSecret": "only the nodes of this test know it",
              "AdditionalClusterSecrets": [], "LogDirectory": null, "Postgres": { "AdministratorPassword": "open sesame" } } }
            """);
        await using ToolProcess second = new(_folder, $"serve --settings node.json --node-id n1 {FreePorts} --allow-actions");
        await second.WaitUntilReadyAsync();
        Assert.That(await QueryAsync($"{second.ConnectionString};Password=open sesame", "select n from t"), Is.EqualTo(17));
        using ConsoleClient client = new(second.Console);
        Assert.That(await client.GetStatusAsync("/live"), Is.EqualTo(HttpStatusCode.OK));
        Assert.That(await client.GetStatusAsync("data"), Is.EqualTo(HttpStatusCode.Unauthorized));
        client.Http.DefaultRequestHeaders.Authorization = new("Basic", Convert.ToBase64String("shardforge:open barley"u8));
        Assert.That(await client.GetStatusAsync("data"), Is.EqualTo(HttpStatusCode.Unauthorized));
        client.Http.DefaultRequestHeaders.Authorization = new("Basic", Convert.ToBase64String("shardforge:open sesame"u8));
        JsonNode user = await client.ReadAsync("user");
        Assert.That(((string?)user["name"], (bool)user["allowActions"]!, (bool)user["showData"]!), Is.EqualTo(("shardforge", true, false)));
        Assert.That(await second.TerminateAsync(), Is.Zero, await second.Error);
    }

    [Test]
    public async Task A_second_node_joins_and_serves_its_console_by_HTTPS()
    {
        using ECDsa key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        SubjectAlternativeNameBuilder names = new();
        names.AddIpAddress(IPAddress.Loopback);
        CertificateRequest request = new("CN=orders", key, HashAlgorithmName.SHA256) { CertificateExtensions = { names.Build() } };
        using X509Certificate2 certificate = request.CreateSelfSigned(DateTimeOffset.UtcNow.AddDays(-1), DateTimeOffset.UtcNow.AddDays(90));
        await File.WriteAllTextAsync(Path.Combine(_folder, "sql.pem"), certificate.ExportCertificatePem());
        await File.WriteAllTextAsync(Path.Combine(_folder, "sql.key"), key.ExportPkcs8PrivateKeyPem());
        await File.WriteAllTextAsync(Path.Combine(_folder, "node.json"), """
            { "ShardForge": {
              "Postgres": { "AdministratorPassword": "open sesame", "CertificateFile": "sql.pem", "KeyFile": "sql.key" } } }
            """);
        const string Common = "serve --settings node.json --postgres 127.0.0.1:0 --shards 2";
        (string one, string two) = FreeAddresses();
        await using ToolProcess first = new(_folder, $"{Common} --data n1 --node-id n1 --listen {one} --members n1={one}");
        await first.WaitUntilReadyAsync();
        await QueryAsync($"{first.ConnectionString};Password=open sesame", "create table t (n int primary key); insert into t values (17)");

        // HTTPS is used on every address but loopback.
        await using ToolProcess second = new(_folder, $"{Common} --data n2 --node-id n2 --listen {two} --join {one} --http 0.0.0.0:0");
        await second.WaitUntilReadyAsync();
        Assert.That(await QueryAsync($"{second.ConnectionString};Password=open sesame;SSL Mode=Require", "table t"), Is.EqualTo(17));
        Assert.That(second.Console.ToString(), Does.StartWith($"https://{Dns.GetHostName()}:").IgnoreCase);
        using SocketsHttpHandler trusting = new();
        trusting.SslOptions.CertificateChainPolicy = new X509ChainPolicy
        {
            TrustMode = X509ChainTrustMode.CustomRootTrust,
            CustomTrustStore = { certificate },
            RevocationMode = X509RevocationMode.NoCheck,
        };
        using ConsoleClient client = new(new UriBuilder(second.Console) { Host = "127.0.0.1" }.Uri, trusting);
        Assert.That(await client.GetStatusAsync("data"), Is.EqualTo(HttpStatusCode.Unauthorized));
        client.Http.DefaultRequestHeaders.Authorization = new("Basic", Convert.ToBase64String("shardforge:open sesame"u8));
        await client.ReadAsync("status", static status => status["overview"]!["nodes"]!.AsArray().Count == 2);
        Assert.That(await second.TerminateAsync(), Is.Zero, await second.Error);
    }

    [TestCase("serve", 64, "serve needs a data directory")]
    [TestCase("serve --data data --http 8080", 64, "--http needs an IP address and a port")]
    [TestCase("serve --data data --members n1", 64, "--members has the form")]
    [TestCase("serve --data data --settings broken.json", 2, "The settings in broken.json cannot be read")]
    [TestCase("serve --data data --settings typo.json", 2, "Did you mean ShardCount?")]
    [TestCase("serve --data data --shards 1 --postgres 127.0.0.1:0 --http TAKEN", 2, "--http cannot listen on")]
    [TestCase("serve --data data --settings store.json", 64, "For a folder, set Folder.")]
    [TestCase("serve --data data --settings empty.json", 2, "ClusterSecret is empty")]
    [TestCase("serve --data data --tikv 0.0.0.0:2379", 64, "--tikv needs a loopback address")]
    [TestCase("serve --data data --tikv 127.0.0.1:0", 64, "pass --trust-local")]
    [TestCase("serve --data data --settings unlisted.json", 2, "StorageNodes")]
    [TestCase("serve --data data --node-id= --join=127.0.0.1:7400", 64, "--node-id")]
    [TestCase("demo --data data", 64, "it takes no --data")]
    public async Task A_mistake_is_explained_without_a_stack_trace(string arguments, int code, string message)
    {
        using TcpListener taken = new(IPAddress.Loopback, 0);
        taken.Start();
        await File.WriteAllTextAsync(Path.Combine(_folder, "broken.json"), "{ \"ShardForge\": ");
        await File.WriteAllTextAsync(Path.Combine(_folder, "typo.json"), """{ "ShardForge": { "ShardCont": 4 } }""");
        await File.WriteAllTextAsync(Path.Combine(_folder, "empty.json"), """{ "ShardForge": { "ClusterSecret": "" } }""");
        await File.WriteAllTextAsync(Path.Combine(_folder, "unlisted.json"), """{ "ShardForge": { "StorageNodes": "" } }""");
        await File.WriteAllTextAsync(
            Path.Combine(_folder, "store.json"), """{ "ShardForge": { "BackupStores": { "nas": { "Address": "/mnt/backup" } } } }""");
        await using ToolProcess tool = new(_folder, arguments.Replace("TAKEN", taken.LocalEndpoint.ToString(), StringComparison.Ordinal));
        Assert.That(await tool.WaitForExitAsync(), Is.EqualTo(code), await tool.Error);
        Assert.That(await tool.Error, Does.Contain(message).And.Not.Contain("at Microsoft.").And.Not.Contain("at ShardForge.Cli"));
    }

    [TestCase("Join", "\"\"")]
    [TestCase("Join", "[]")]
    [TestCase("Members", "\"\"")]
    [TestCase("LogDirectory", "\"\"")]
    [TestCase("ShardDirectories", "\"\"")]
    [TestCase("ListenEndPoint", "\"\"")]
    [TestCase("ColdStorage", "\"\"")]
    [TestCase("BackupStores", "\"\"")]
    [TestCase("Labels", "\"\"")]
    public async Task An_empty_setting_is_refused_as_in_a_host(string setting, string value)
    {
        await File.WriteAllTextAsync(Path.Combine(_folder, "node.json"), $$"""{ "ShardForge": { "{{setting}}": {{value}} } }""");
        await using ToolProcess tool = new(_folder, $"serve --data data --settings node.json {FreePorts}");
        Assert.That(await tool.WaitForExitAsync(), Is.EqualTo(2), await tool.Error);
        Assert.That(await tool.Error, Does.Contain(setting));
        Assert.That(Directory.Exists(Path.Combine(_folder, "data")), Is.False);
    }

    [Test]
    public async Task The_demo_has_three_nodes_with_tables_and_leaves_nothing_behind()
    {
        await using ToolProcess demo = new(_folder, "demo");
        await demo.WaitUntilReadyAsync();
        using ConsoleClient client = new(demo.Console);
        Assert.That((await client.ReadAsync("status"))["overview"]!["nodes"]!.AsArray(), Has.Count.EqualTo(3));
        Assert.That((int)(await client.ReadAsync("tables"))["tables"]!, Is.EqualTo(3));
        Assert.That(Directory.GetDirectories(_folder, "shardforge-demo-*"), Has.Length.EqualTo(1));
        Assert.That(await demo.TerminateAsync(), Is.Zero, await demo.Error);
        Assert.That(Directory.GetDirectories(_folder, "shardforge-demo-*"), Is.Empty);
    }

    private static (string, string) FreeAddresses()
    {
        using TcpListener first = new(IPAddress.Loopback, 0), second = new(IPAddress.Loopback, 0);
        first.Start();
        second.Start();
        return (first.LocalEndpoint.ToString()!, second.LocalEndpoint.ToString()!);
    }

    private static async Task<object?> QueryAsync(string connectionString, string text)
    {
        await using NpgsqlDataSource source = NpgsqlDataSource.Create(connectionString);
        await using NpgsqlCommand command = source.CreateCommand(text);
        return await command.ExecuteScalarAsync();
    }
}
