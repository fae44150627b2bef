using System.Security.Claims;
using Microsoft.AspNetCore.Authentication;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.DataProtection;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;

namespace ShardForge.Tests.Browser;

/// <summary>A console behind the application's cookie authentication and a policy.</summary>
public sealed class SignInTests
{
    private ShardForgeCluster _node = null!;
    private WebApplication _app = null!;
    private ConsoleBrowser _browser = null!;

    [SetUp]
    public async Task OpenAsync()
    {
        _node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1, OperationTimeout = TimeSpan.FromMinutes(2) });
        WebApplicationBuilder builder = WebApplication.CreateSlimBuilder();
        builder.WebHost.UseUrls("http://127.0.0.1:0");
        builder.Logging.ClearProviders();
        builder.Services.AddSingleton(_node).AddDataProtection().UseEphemeralDataProtectionProvider();
        builder.Services.AddAuthentication("cookie").AddCookie("cookie", static options => options.AccessDeniedPath = "/denied");
        builder.Services.AddAuthorizationBuilder().AddPolicy("operators", static policy => policy.RequireRole("operator"));
        _app = builder.Build();
        _app.MapGet("/Account/Login", static () => Results.Content(
            "<main><a href='/enter/operator'>As operator</a> <a href='/enter/guest'>As guest</a></main>", "text/html"));
        _app.MapGet("/denied", static () => Results.Content("<main><h1>Denied</h1></main>", "text/html"));
        _app.MapGet("/enter/{role}", static async (HttpContext context, string role) =>
        {
            await context.SignInAsync(new(new ClaimsIdentity([new(ClaimTypes.Name, $"the {role}"), new(ClaimTypes.Role, role)], "cookie")));
            return Results.Redirect("/shardforge");
        });
        _app.MapShardForgeConsole("/shardforge", new() { AllowActions = true }).RequireAuthorization("operators");
        await _app.StartAsync();
        _browser = await ConsoleBrowser.OpenAsync(new Uri($"{_app.Urls.Single()}/shardforge"));
    }

    [TearDown]
    public async Task CloseAsync()
    {
        await _browser.DisposeAsync();
        await _app.StopAsync();
        await _app.DisposeAsync();
        await _node.DisposeAsync();
    }

    [Test]
    public async Task An_operator_signs_in_and_acts_under_their_name()
    {
        await SignInAsync("operator");
        await _browser.GoAsync("Settings");
        await _browser.ActAsync("Change history.window", "2h");
        await _browser.SeeAsync("[aria-label=Changes] tr", "the operator");
    }

    [Test]
    public async Task A_user_outside_the_policy_sees_nothing()
    {
        await SignInAsync("guest");
        await _browser.SeeAsync("h1", "Denied");
    }

    [Test]
    public async Task A_user_whose_sign_in_has_ended_is_told_to_sign_in_again()
    {
        await SignInAsync("operator");
        await _browser.SeeAsync(".verdict h2");
        await _browser.Page.Context.ClearCookiesAsync();
        await _browser.SeeAsync("[role=alert]", "no longer signed in");
        await _browser.Page.ReloadAsync();
        await _browser.SeeAsync("a", "As operator");
    }

    private Task SignInAsync(string role) => _browser.Page.GetByText($"As {role}").ClickAsync();
}
