using System.Diagnostics;

namespace ShardForge.Tests.ObjectStores;

/// <summary>The command <c>shardforge</c> with stores that have an address, and credentials in the environment.</summary>
public sealed class CommandLineTests
{
    [Test]
    public async Task A_backup_and_its_archive_are_written_to_a_store_and_restored([Values("s3", "azure")] string scheme)
    {
        string account = $"{Servers.Azure}{Servers.AzureAccount}";
        string connection = $"DefaultEndpointsProtocol=http;AccountName={Servers.AzureAccount};AccountKey={Servers.AzureKey};"
            + $"BlobEndpoint={account};";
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

        async Task<string> RunAsync(params string[] arguments)
        {
            ProcessStartInfo start = new("dotnet") { UseShellExecute = false, RedirectStandardOutput = true, RedirectStandardError = true };
            start.ArgumentList.Add(Path.Combine(AppContext.BaseDirectory, "ShardForge.Cli.dll"));
            foreach (string argument in arguments)
                start.ArgumentList.Add(argument);
            start.Environment["AZURE_STORAGE_CONNECTION_STRING"] = connection;
            using Process process = Process.Start(start)!;
            Task<string> output = process.StandardOutput.ReadToEndAsync(), error = process.StandardError.ReadToEndAsync();
            await process.WaitForExitAsync();
            Assert.That(process.ExitCode, Is.Zero, await error);
            return await output;
        }
    }
}
