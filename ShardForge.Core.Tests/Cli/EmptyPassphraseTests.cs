using ShardForge.Cli;
using ShardForge.Tests.Cluster;

namespace ShardForge.Tests.Cli;

/// <summary>A variable that is set and empty, as after <c>$(cat missing-file)</c>, never means that there is no passphrase.</summary>
[NonParallelizable]
public sealed class EmptyPassphraseTests
{
    [TestCase("SHARDFORGE_PASSPHRASE", "backup create STORE --chain c --data DATA")]
    [TestCase("SHARDFORGE_PASSPHRASE", "archive start STORE --chain c --data DATA")]
    [TestCase("SHARDFORGE_PASSPHRASE", "restore STORE --chain c --data DATA")]
    [TestCase("SHARDFORGE_PASSPHRASE", "backup verify STORE --chain c")]
    [TestCase("SHARDFORGE_PASSPHRASE", "backup prune STORE --chain c --keep-count 1")]
    [TestCase("ShardForge__Encryption__Passphrase", "recover STORE --cluster shardforge --data DATA")]
    public async Task A_command_refuses_an_empty_passphrase(string variable, string command)
    {
        using TempFolder data = new(), store = new();
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { DataDirectory = data, ShardCount = 1 });
        if (command.StartsWith("recover", StringComparison.Ordinal))
            await db.DisposeAsync();
        Environment.SetEnvironmentVariable(variable, "");
        try
        {
            ToolRun run = await ToolRun.CallAsync(
                [.. command.Split(' ').Select(word => word == "STORE" ? (string)store : word == "DATA" ? (string)data : word)]);
            Assert.That(run.Code, Is.EqualTo(ExitCode.Usage), run.Error);
            Assert.That(run.Error, Does.Contain($"{variable} is set, and is empty"));
            Assert.That(Directory.GetFileSystemEntries(store), Is.Empty);
        }
        finally
        {
            Environment.SetEnvironmentVariable(variable, null);
        }
    }
}
