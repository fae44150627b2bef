using System.Diagnostics;

namespace ShardForge.Tests.ObjectStores;

/// <summary>The command <c>shardforge</c> with stores that have an address, and credentials in the environment.</summary>
public sealed class CommandLineTests
{
    [Test]
    public async Task A_backup_and_its_archive_are_written_to_a_store_and_restored([Values("s3", "azure")] string scheme)
    {
        Assert.That(Servers.S3.IsLoopback, "AWS_ENDPOINT_URL names it");
        using StoreUnderTest made = await StoreUnderTest.CreateAsync(StoreKind.Azure);
        DirectoryInfo data = Directory.CreateTempSubdirectory("shardforge-cli-");
        try
        {
            string store = $"{scheme}://{Servers.Bucket}/cli-{Guid.NewGuid():N}";
            await using (ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { DataDirectory = data.FullName }))
            {
                await db.PutAsync("a"u8.ToArray(), "1"u8.ToArray());
                await RunAsync("backup", "create", store, "--chain", "nightly", "--data", data.FullName);
                Task<string> archive = RunAsync(
                    "archive", "start", store, "--chain", "nightly", "--timeout", "120", "--data", data.FullName);
                await db.PutAsync("b", "2");
                while (!archive.IsCompleted && !db.GetStatus().Holds.Any(static hold => hold.Name == "archive/nightly"))
                    await Task.WhenAny(archive, Task.Delay(50));
                await Task.WhenAll(archive, RunAsync("archive", "stop", "--chain", "nightly", "--data", data.FullName));
                await db.DeleteRangeAsync(KeyRange.All);
                Assert.That(await RunAsync("backup", "list", store), Does.StartWith("nightly\t"));
                await RunAsync("restore", store, "--chain", "nightly", "--data", data.FullName);
                Assert.That(await db.GetAsync("a"u8.ToArray()), Is.EqualTo("1"u8.ToArray()));
                Assert.That(await db.GetStringAsync("b"), Is.EqualTo("2"));
            }
        }
        finally
        {
            data.Delete(recursive: true);
        }
    }

    [Test]
    public async Task The_settings_of_serve_name_a_store_for_scheduled_backups([Values("s3", "azure")] string scheme)
    {
        Assert.That(Servers.S3.IsLoopback, "AWS_ENDPOINT_URL names it");
        using StoreUnderTest made = await StoreUnderTest.CreateAsync(StoreKind.Azure);
        DirectoryInfo root = Directory.CreateTempSubdirectory("shardforge-cli-");
        string store = $"{scheme}://{Servers.Bucket}/serve-{Guid.NewGuid():N}";
        string data = Path.Combine(root.FullName, "data"), settings = Path.Combine(root.FullName, "node.json");
        await File.WriteAllTextAsync(settings, $$"""
            { "ShardForge": { "OperationTimeout": "00:02:00", "BackupStores": { "cloud": { "Address": "{{store}}" } } } }
            """);
        using Process server = Start(["serve", "--data", data, "--settings", settings, "--postgres", "127.0.0.1:0", "--shards", "1"]);
        try
        {
            Task<string> error = server.StandardError.ReadToEndAsync();
            while (await server.StandardOutput.ReadLineAsync() is var line && line?.StartsWith("Ready.", StringComparison.Ordinal) != true)
                Assert.That(line, Is.Not.Null, line is null ? await error : "");
            await RunAsync("settings", "set", "backup.store", "cloud", "--data", data);
            long begun = Stopwatch.GetTimestamp();
            while (!(await RunAsync("backup", "list", store, "--json")).Contains("scheduled", StringComparison.Ordinal))
                Assert.That(Stopwatch.GetElapsedTime(begun), Is.LessThan(TimeSpan.FromMinutes(3)), "the first backup is made");
        }
        finally
        {
            server.Kill();
            await server.WaitForExitAsync();
            root.Delete(recursive: true);
        }
    }

    private static async Task<string> RunAsync(params string[] arguments)
    {
        using Process process = Start(arguments);
        Task<string> output = process.StandardOutput.ReadToEndAsync(), error = process.StandardError.ReadToEndAsync();
        await process.WaitForExitAsync();
        Assert.That(process.ExitCode, Is.Zero, await error);
        return await output;
    }

    private static Process Start(string[] arguments) =>
        Process.Start(new ProcessStartInfo("dotnet", [Path.Combine(AppContext.BaseDirectory, "ShardForge.Cli.dll"), .. arguments])
        {
            UseShellExecute = false,
            RedirectStandardOutput = true,
            RedirectStandardError = true,
            Environment =
            {
                ["AZURE_STORAGE_CONNECTION_STRING"] = $"DefaultEndpointsProtocol=http;AccountName={Servers.AzureAccount};"
                    + $"AccountKey={Servers.AzureKey};BlobEndpoint={Servers.Azure}{Servers.AzureAccount};",
            },
        })!;
}
