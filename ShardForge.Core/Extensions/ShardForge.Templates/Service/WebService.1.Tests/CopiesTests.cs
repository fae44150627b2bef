using System.Net.Http.Json;
using Microsoft.AspNetCore.Mvc.Testing;
using Microsoft.AspNetCore.TestHost;
using Microsoft.Extensions.DependencyInjection;
using NUnit.Framework;
using ShardForge.Testing;

namespace WebService._1.Tests;

public sealed class CopiesTests
{
    [Test]
    public async Task A_login_and_a_note_survive_the_loss_of_their_copy()
    {
        // Three nodes run in this process, and each factory is a copy of the service on one of them.
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        await using WebApplicationFactory<Program> service = new();
        HttpClient StartCopy(int node) =>
            service.WithWebHostBuilder(host => host.ConfigureTestServices(services => services.AddSingleton(cluster[node]))).CreateClient();
        using HttpClient first = StartCopy(0), second = StartCopy(1);

        var account = new { email = "ada@example.com", password = "Analytical-1843" };
        (await first.PostAsJsonAsync("/register", account)).EnsureSuccessStatusCode();
        HttpResponseMessage login = await first.PostAsJsonAsync("/login?useCookies=true", account);
        (await first.PostAsJsonAsync("/notes", new { text = "tea" })).EnsureSuccessStatusCode();

        await cluster.KillAsync(0);

        second.DefaultRequestHeaders.Add("Cookie", login.Headers.GetValues("Set-Cookie").Single().Split(';')[0]);
        Assert.That(await second.GetStringAsync("/me"), Does.StartWith(account.email));
        Assert.That(await second.GetStringAsync("/notes"), Does.Contain("tea"));
    }
}
