using System.Diagnostics;
using System.Net;
using ShardForge.Benchmarks.Sql.Servers;

namespace ShardForge.Tests.Shop;

/// <summary>Runs <c>ef.dll</c>, which <c>dotnet ef</c> starts after its build, on the sample with its own settings.</summary>
[Platform(Exclude = "Win")]
public sealed class EfToolTests
{
    private const string Setting = "ShardForge__DataDirectory";

    private DirectoryInfo _folder = null!;

    [SetUp]
    public void CreateFolder() => _folder = Directory.CreateTempSubdirectory("shop-");

    [TearDown]
    public void DeleteFolder() => _folder.Delete(recursive: true);

    [Test]
    public async Task The_commands_work_while_the_service_is_stopped_and_while_it_runs()
    {
        await RunAsync("migrations", "add", "First");
        Assert.That(Read("*_First.cs"), Does.Not.Contain("migrationBuilder."), "the snapshot matches the model");
        Assert.That(await RunAsync("database", "update"), Does.Contain("Applying migration '20260101000000_Initial'"));

        IPEndPoint address = new(IPAddress.Loopback, FreePorts.Find(1)[0]);
        Dictionary<string, string> settings = new()
        {
            [Setting] = "/data",
            ["ShardForge__Postgres__EndPoint"] = $"{address}",
            ["ShardForge__Postgres__TrustLocal"] = "true",
        };
        using Pod service = new(new Container("dev", DnsName: null, "/data", settings, ["/ready"]), _folder.FullName, []);
        await service.StartAsync();
        await RunAsync("migrations", "add", "Second");
        Assert.That(await RunAsync("migrations", "script"), Does.Contain("create table \"Orders\""));
        Assert.That(await RunAsync("database", "update"), Does.Contain("already up to date"));

        string listener = $"Host={address};Username=shardforge;Database=postgres";
        Assert.That(await RunAsync("database", "update", "--connection", listener), Does.Contain("already up to date"));
        await RunAsync("dbcontext", "scaffold", listener, "Npgsql.EntityFrameworkCore.PostgreSQL");
        Assert.That(Read("Order.cs"), Does.Contain("int? Invoice"));
        (await service.Http.PostAsync("/orders/tea", null)).EnsureSuccessStatusCode();
    }

    private string Read(string pattern) => File.ReadAllText(_folder.GetFiles(pattern, SearchOption.AllDirectories).Single().FullName);

    private async Task<string> RunAsync(params string[] command)
    {
        using Process tool = Process.Start(new ProcessStartInfo("dotnet",
        [
            .. Pod.Exec, "ef.dll", .. command,
            "--assembly", "Shop.dll", "--project-dir", _folder.FullName, "--root-namespace", "ShardForge.Samples.Shop",
        ])
        {
            WorkingDirectory = AppContext.BaseDirectory,
            UseShellExecute = false,
            RedirectStandardOutput = true,
            RedirectStandardError = true,
            Environment =
            {
                ["ShardForge__NodeId"] = "dev",
                [Setting] = Path.Combine(_folder.FullName, "dev", "data"),
                ["Logging__LogLevel__Microsoft.EntityFrameworkCore.Migrations"] = "Information",
            },
        })!;
        using CancellationTokenSource limit = new(TimeSpan.FromMinutes(3));
        await using CancellationTokenRegistration killing = limit.Token.Register(tool.Kill);
        string said = string.Concat(await Task.WhenAll(tool.StandardOutput.ReadToEndAsync(), tool.StandardError.ReadToEndAsync()));
        await tool.WaitForExitAsync();
        Assert.That(tool.ExitCode, Is.Zero, said);
        return said;
    }
}
