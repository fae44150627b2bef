using System.Net.Http.Json;
using ShardForge.Benchmarks.Sql.Servers;

namespace ShardForge.Tests.Shop;

/// <summary>Runs the settings of the sample's deployment files as processes. Neither Kubernetes nor Docker takes part.</summary>
[Platform(Exclude = "Win")]
public sealed class DeploymentTests
{
    private DirectoryInfo _folder = null!;
    private Pod[] _pods = [];

    [SetUp]
    public void CreateFolder() => _folder = Directory.CreateTempSubdirectory("shop-");

    [TearDown]
    public void KillAll()
    {
        Array.ForEach(_pods, static pod => pod.Dispose());
        _pods = [];
        _folder.Delete(recursive: true);
    }

    [Test]
    public async Task The_copies_of_the_compose_file_share_their_data_and_invalidate_their_caches()
    {
        await StartAsync([.. Manifest.OfCompose()]);
        await ChangePriceAsync("3");
        await ChangePriceAsync("4");
    }

    [Test]
    public async Task A_rollout_of_the_Kubernetes_manifest_with_a_migration_fails_no_request_and_logs_no_warning()
    {
        await StartAsync([.. Manifest.OfKubernetes()]);
        await ChangePriceAsync("3");
        List<Guid> ordered = [];
        foreach (Pod replaced in _pods.Reverse())
        {
            Pod[] others = [.. _pods.Except([replaced])];
            Task replacing = ReplaceAsync(replaced);
            try
            {
                while (await Task.WhenAny(replacing, Task.Delay(200)) != replacing)
                {
                    using HttpResponseMessage response = await others[ordered.Count % others.Length].Http.PostAsync("/orders/tea", null);
                    ordered.Add(await response.EnsureSuccessStatusCode().Content.ReadFromJsonAsync<Guid>());
                }
            }
            finally
            {
                await replacing;
            }

            // The migration multiplies the prices by ten, once.
            await UntilPriceAsync("30");
        }

        await ChangePriceAsync("4");
        await ChangePriceAsync("5");
        Order[] orders = [];
        await Pod.UntilAsync(async () => (orders = (await _pods[0].Http.GetFromJsonAsync<Order[]>("/orders"))!)[^1].Invoice is not null);
        Assert.That(orders.Select(static order => order.Id), Is.EquivalentTo(ordered));
        Assert.That(orders.Select(static order => order.Invoice), Is.EqualTo(Enumerable.Range(1, ordered.Count)));

        // A line begins with its syslog priority, which is 4 for a warning.
        Assert.That(_pods.SelectMany(static pod => pod.Log), Has.None.Match("^<[0-4]>ShardForge"));

        static async Task ReplaceAsync(Pod pod)
        {
            await pod.StopAsync();
            await pod.StartAsync(isSecondRelease: true);
        }
    }

    private async Task StartAsync(Container[] containers)
    {
        Dictionary<string, string> addresses = containers.Where(static each => each.Volume is not null)
            .ToDictionary(static each => each.DnsName!, static each => $"{each.HostName}=127.0.0.1:{FreePorts.Find(1)[0]}");
        _pods = [.. containers.Select(container => new Pod(container, _folder.FullName, addresses))];
        await Task.WhenAll(_pods.Select(static pod => pod.StartAsync()));
        Assert.That(_pods, Has.Length.EqualTo(5).And.All.Property(nameof(Pod.HasDataOnlyOnItsVolume)).True);
    }

    private async Task ChangePriceAsync(string price)
    {
        (await _pods[^1].Http.PutAsync($"/products/tea/{price}", null)).EnsureSuccessStatusCode();
        await UntilPriceAsync(price);
    }

    // An entry would expire only after five minutes, which is longer than the wait.
    private async Task UntilPriceAsync(string price)
    {
        foreach (Pod pod in _pods)
            await Pod.UntilAsync(async () => await pod.Http.GetStringAsync("/products/tea") == price);
    }

    private sealed record Order(Guid Id, int? Invoice);
}
