using System.Diagnostics;

namespace ShardForge.Tests.Compatibility.Upgrade;

/// <summary>
/// Tests a downgrade: the released build either works on a directory of the current build, or refuses it clearly and changes nothing.
/// </summary>
[Category("Upgrade")]
public sealed class WayBackTests
{
    private const int Operations = 50;

    [TestCase("node.lsm-leveled.closed")]
    [TestCase("node.lsm-leveled.killed")]
    public async Task A_single_node_can_be_downgraded_until_the_upgrade_is_finished(string written)
    {
        DirectoryInfo folder = Directory.CreateTempSubdirectory("shardforge-back-");
        try
        {
            using (Process writer = Process.Start("dotnet", ["exec", Builds.Find(Build.Released), "write", written, folder.FullName]))
                await writer.WaitForExitAsync();
            DirectoryManifest manifest = DirectoryManifest.Read(Path.Combine(folder.FullName, "manifest.json"));
            string directory = Path.Combine(folder.FullName, "n1");
            await CheckAsync(Build.Present);
            await CheckAsync(Build.Release05);
            await CheckAsync(Build.Present, "finish");
            await CheckAsync(Build.Present);

            // Version 0.1.0 does not check formats first, and takes the newer ones for corruption. It must not harm them.
            await using (DriverProcess refused = DriverProcess.Start(Build.Released, directory, "n1", port: 0, members: []))
                Assert.That(await refused.TryWaitUntilReadyAsync(), Does.Contain("this build reads format 1"));
            await CheckAsync(Build.Present);

            async Task CheckAsync(Build build, params string[] commands)
            {
                await using DriverProcess node = DriverProcess.Start(build, directory, "n1", port: 0, members: []);
                await node.WaitUntilReadyAsync();
                Dictionary<string, string> content = await node.AskAsync<Dictionary<string, string>>("content");
                Dictionary<string, string> expected = manifest.Content.ToDictionary(
                    static entry => entry.Key, static entry => SampleValue.Show(SampleValue.Bytes(entry.Value)));
                Assert.That(expected.Except(content), Is.Empty, $"written, and not so for {build}");
                Assert.That(
                    content.Keys.Except(expected.Keys).Except(manifest.Undecided.SelectMany(static writes => writes.Keys)), Is.Empty,
                    "never written");
                foreach (string command in commands)
                    await node.AskAsync<object>(command);
                await node.ExitAsync();
            }
        }
        finally
        {
            folder.Delete(recursive: true);
        }
    }

    [Test]
    public async Task A_member_of_an_upgraded_cluster_can_be_downgraded_until_the_upgrade_is_finished()
    {
        const Build Release = Build.Release05;
        await using MixedCluster cluster = await MixedCluster.StartAsync(("n1", Release), ("n2", Release), ("n3", Release));
        foreach ((string node, Build build) in ((string, Build)[])
            [("n1", Build.Present), ("n2", Build.Present), ("n3", Build.Present), ("n3", Release), ("n3", Build.Present)])
        {
            await cluster.StopAsync(node);
            await cluster.RestartAsync(node, build);
            await cluster.WorkAsync(node);
            await cluster.WaitForWorkAsync(Operations);
        }

        await FinishAsync(cluster, Release);
    }

    [Test]
    public async Task A_stopped_cluster_of_any_release_is_upgraded_and_can_go_back_to_0_5(
        [ValueSource(typeof(Builds), nameof(Builds.Releases))] string name)
    {
        Build release = Enum.Parse<Build>(name);
        await using MixedCluster cluster = await MixedCluster.StartAsync(
            isListed: release is Build.Release04 or Build.Release05, ("n1", release), ("n2", release), ("n3", release));
        foreach ((Build build, bool isKilled) in
            ((Build, bool)[])[(Builds.ProgramOf(release), true), (Build.Release05, false), (Build.Present, false)])
        {
            await cluster.WorkAsync("n1");
            await cluster.WaitForWorkAsync(Operations);
            await cluster.RestartAllAsync(build, isKilled);
            await cluster.VerifyAsync();
        }

        await FinishAsync(cluster, release);
    }

    [Test]
    public async Task A_release_refuses_an_encrypted_directory_and_changes_nothing([Values("n1", "disks")] string node)
    {
        await using MixedCluster cluster = await MixedCluster.StartAsync((node, Build.Release05));
        await cluster.WorkAsync(node);
        await cluster.WaitForWorkAsync(Operations);
        await cluster.StopAsync(node);
        string home = Path.GetDirectoryName(cluster.DirectoryOf(node))!;

        // The upgrade is not finished, so only the key is in the way. A release takes no setting that it does not know.
        foreach (bool isKilled in (bool[])[true, false])
        {
            cluster.Configure(node, new { Encryption = new { Passphrase = "secret" } });
            await cluster.RestartAsync(node, Build.Present);
            await cluster.WorkAsync(node);
            await cluster.WaitForWorkAsync(Operations);
            await cluster.StopAsync(node, isKilled);
            cluster.Configure(node, new { });
            Dictionary<string, string> before = DirectoryFingerprint.Take(home);
            await using DriverProcess release = DriverProcess.Start(Build.Release05, cluster.DirectoryOf(node), node, port: 0, members: []);
            Assert.That(await IsReadyAsync(release, home, before), Is.False);
        }

        cluster.Configure(node, new { Encryption = new { Passphrase = "secret" } });
        await cluster.RestartAsync(node, Build.Present);
        await cluster.VerifyAsync();
    }

    /// <summary>Finishes the upgrade, and checks that the release refuses a directory then.</summary>
    private static async Task FinishAsync(MixedCluster cluster, Build release)
    {
        await MixedCluster.UntilAsync(() => cluster["n3"].AskAsync<bool>("finish"), "the upgrade is finished");

        // Version 0.1.0 does not check formats first, so it may wait for peers that refuse it.
        if (release != Build.Released)
        {
            await cluster.StopAsync("n3");
            Dictionary<string, string> before = DirectoryFingerprint.Take(cluster.DirectoryOf("n3"));
            cluster.Start("n3", release);
            Assert.That(await IsReadyAsync(cluster["n3"], cluster.DirectoryOf("n3"), before), Is.False);
            await cluster.StopAsync("n3", isKilled: true);
            await cluster.RestartAsync("n3", Build.Present);
        }

        await cluster.VerifyAsync();
    }

    private static async Task<bool> IsReadyAsync(DriverProcess node, string directory, Dictionary<string, string> before)
    {
        if (await node.TryWaitUntilReadyAsync() is not { } refusal)
            return true;
        TestContext.Out.WriteLine(refusal);
        Assert.That(refusal, Does.Contain("ConfigurationException"));
        Assert.That(DirectoryFingerprint.Take(directory), Is.EqualTo(before), "files that the refused build changed");
        return false;
    }
}
