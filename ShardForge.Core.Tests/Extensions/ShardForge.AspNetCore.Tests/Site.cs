using System.Security.Claims;
using Microsoft.AspNetCore.Authentication;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.OutputCaching;
using Microsoft.AspNetCore.SignalR;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.DependencyInjection;
using ShardForge.Hosting;
using ShardForge.Samples;

namespace ShardForge.Tests.AspNetCore;

/// <summary>One copy of a site with the manual's lines. Each value that it computes is new, so an equal one came from a cache.</summary>
internal static class Site
{
    public static async Task Main(string[] args)
    {
        WebApplicationBuilder builder = WebApplication.CreateBuilder(args);
        SharedStateSnippets.Share(builder);
        builder.Services.AddAuthentication().AddCookie();
        builder.Services.AddSignalR(static options => options.MaximumReceiveMessageSize = null);
        builder.Services.AddSingleton<IUserIdProvider, UserInQuery>();
        builder.Services.AddHealthChecks().AddShardForge();
        WebApplication app = builder.Build();
        app.UseOutputCache();
        app.MapHealthChecks("/ready");
        app.MapHub<Relay>("/hub");
        app.MapGet("/login", static (HttpContext http) =>
            http.SignInAsync(new ClaimsPrincipal(new ClaimsIdentity([new Claim(ClaimTypes.Name, "ada")], "Cookies"))));
        app.MapGet("/me", static (ClaimsPrincipal user) => user.Identity?.Name ?? "nobody");
        app.MapGet("/page/{tag}", static (HttpContext http, string tag) =>
        {
            http.Features.Get<IOutputCacheFeature>()!.Context.Tags.Add(tag);
            return $"{Guid.NewGuid()}";
        }).CacheOutput(static policy => policy.SetVaryByHost(false).Expire(TimeSpan.FromHours(1)));
        app.MapGet("/evict/{tag}", static (string tag, IOutputCacheStore store) => store.EvictByTagAsync(tag, CancellationToken.None));
        app.MapGet("/value/{key}/{tag}", static (string key, string tag, HybridCache cache) =>
            cache.GetOrCreateAsync(key, static _ => ValueTask.FromResult($"{Guid.NewGuid()}"), tags: [tag]));
        app.MapGet("/set/{key}/{value}", static (string key, string value, HybridCache cache) => cache.SetAsync(key, value));
        app.MapGet("/remove/{key}", static (string key, HybridCache cache) => cache.RemoveAsync(key));
        app.MapGet("/remove-tag/{tag}", static (string tag, HybridCache cache) => cache.RemoveByTagAsync(tag));
        await app.RunAsync();
    }

    private sealed class UserInQuery : IUserIdProvider
    {
        public string? GetUserId(HubConnectionContext connection) => connection.GetHttpContext()!.Request.Query["user"];
    }
}

/// <summary>Lets a test's client make the calls of a hub.</summary>
public sealed class Relay(IHubContext<Relay> hub) : Hub
{
    public string Id() => Context.ConnectionId;

    public Task Join(string connection, string group) => Groups.AddToGroupAsync(connection, group);

    public Task Leave(string connection, string group) => Groups.RemoveFromGroupAsync(connection, group);

    public Task Send(string kind, string target, string text) => (kind switch
    {
        "group" => Clients.Group(target),
        "others in group" => Clients.OthersInGroup(target),
        "user" => Clients.User(target),
        "connection" => Clients.Client(target),
        "others" => Clients.Others,
        _ => Clients.All,
    }).SendAsync("text", text);

    public Task SendAtOnce(int count) => Task.WhenAll(Enumerable.Range(0, count).Select(each => Clients.All.SendAsync("text", $"{each}")));

    public async Task<string> Ask(string connection, int number)
    {
        try
        {
            return $"{await hub.Clients.Client(connection).InvokeAsync<int>("double", number, CancellationToken.None)}";
        }
        catch (Exception error) when (error is IOException or HubException)
        {
            return error.GetType().Name;
        }
    }
}
