using System.Net;
using System.Text.Json;
using Microsoft.AspNetCore.Authentication;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using ShardForge.Hosting;

namespace ShardForge.Tests.WebConsole;

/// <summary>The console of an application that listens on this machine's loopback.</summary>
public sealed class ConsoleTests
{
    [Test]
    public async Task A_local_developer_sees_the_cluster_but_no_data()
    {
        await using WebApplication app = await StartAsync("Development");
        await app.Services.GetRequiredService<ShardForgeCluster>().PutAsync("a-secret-key"u8.ToArray(), "a-secret-value"u8.ToArray());
        using HttpClient browser = BrowserOf(app);
        using HttpResponseMessage page = await browser.GetAsync("/shardforge");
        string html = await page.Content.ReadAsStringAsync();
        Assert.That(page.Headers.GetValues("Content-Security-Policy").Single(), Does.StartWith("default-src 'none'; script-src 'self';"));
        Assert.That(html, Does.Contain("src=\"/shardforge/console.js\"").And.Not.Contain("{root}"));
        Assert.That(await browser.GetStringAsync("/shardforge/console.js"), Does.Not.Contain("innerHTML"));
        Assert.That(await browser.GetStringAsync("/shardforge/console.css"), Is.Not.Empty);

        string data = await browser.GetStringAsync("/shardforge/data");
        JsonElement shown = JsonElement.Parse(data);
        Assert.That(shown.GetProperty("status").GetProperty("nodes").GetArrayLength(), Is.EqualTo(1));
        Assert.That(shown.GetProperty("settings").GetArrayLength(), Is.EqualTo(ClusterSetting.All.Count));
        Assert.That(data, Does.Not.Contain("secret"));
    }

    [TestCase("Production", null, null)]
    [TestCase("Development", "X-Forwarded-For", "10.0.0.1")]
    [TestCase("Development", "Host", "rebound.example")]
    public async Task Without_a_policy_nobody_else_can_see_the_console(string environment, string? header, string? value)
    {
        await using WebApplication app = await StartAsync(environment);
        using HttpClient browser = BrowserOf(app);
        foreach (string path in new[] { "/shardforge", "/shardforge/data", "/shardforge/console.js" })
        {
            using HttpRequestMessage request = new(HttpMethod.Get, path);
            if (header is not null)
                request.Headers.TryAddWithoutValidation(header, value);
            using HttpResponseMessage answer = await browser.SendAsync(request);
            Assert.That(answer.StatusCode, Is.EqualTo(HttpStatusCode.Forbidden), path);
        }
    }

    [Test]
    public async Task With_a_policy_the_application_decides()
    {
        await using WebApplication app = await StartAsync("Production", hasPolicy: true);
        using HttpClient browser = BrowserOf(app);
        using HttpResponseMessage stranger = await browser.GetAsync("/shardforge/data");
        Assert.That(stranger.StatusCode, Is.EqualTo(HttpStatusCode.Unauthorized));
        browser.DefaultRequestHeaders.Add("X-Operator", "ada");
        Assert.That(await browser.GetStringAsync("/shardforge/data"), Does.StartWith("{\"status\":"));
        using HttpResponseMessage changing = await browser.PostAsync("/shardforge/data", content: null);
        Assert.That(changing.StatusCode, Is.EqualTo(HttpStatusCode.MethodNotAllowed));
    }

    private static async Task<WebApplication> StartAsync(string environment, bool hasPolicy = false)
    {
        WebApplicationBuilder builder = WebApplication.CreateBuilder(new WebApplicationOptions { EnvironmentName = environment });
        builder.WebHost.UseUrls("http://127.0.0.1:0");
        builder.Logging.ClearProviders();
        builder.Services.AddShardForge(new ShardForgeConfig { Durable = false });
        if (hasPolicy)
        {
            builder.Services.AddAuthentication("header").AddScheme<AuthenticationSchemeOptions, HeaderAuthentication>("header", null);
            builder.Services.AddAuthorization();
        }

        WebApplication app = builder.Build();
        IEndpointConventionBuilder console = app.MapShardForgeConsole("/shardforge");
        if (hasPolicy)
            console.RequireAuthorization();
        await app.StartAsync();
        return app;
    }

    private static HttpClient BrowserOf(WebApplication app) => new() { BaseAddress = new Uri(app.Urls.Single()) };
}
