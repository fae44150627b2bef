// snippet: web-console
using Microsoft.AspNetCore.Builder;
using Microsoft.Extensions.DependencyInjection;
// end

namespace ShardForge.Samples;

internal static class ConsoleSnippets
{
    public static WebApplication AddConsole(WebApplicationBuilder builder)
    {
        // snippet: web-console
        builder.Services.AddAuthorizationBuilder().AddPolicy("operators", policy => policy.RequireRole("operator"));
        WebApplication app = builder.Build();
        app.MapShardForgeConsole("/shardforge").RequireAuthorization("operators");
        // end
        return app;
    }
}
