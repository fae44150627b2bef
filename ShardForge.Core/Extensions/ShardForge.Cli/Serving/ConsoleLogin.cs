using System.Net;
using System.Security.Claims;
using System.Security.Cryptography;
using System.Text;
using Microsoft.AspNetCore.Authorization;
using Microsoft.AspNetCore.Http;
using ShardForge.Common;
using ShardForge.Sql;

namespace ShardForge.Cli.Serving;

/// <summary>
/// Admits to the console whom the PostgreSQL listener admits as the administrator: a trusted local client, or one with the password (HTTP
/// Basic authentication).
/// </summary>
internal sealed class ConsoleLogin(PostgresListenerOptions postgres, AuditLog audit)
{
    private const string Scheme = "Basic ";

    private static readonly string[] s_proxyHeaders = ["Forwarded", "X-Forwarded-For", "X-Forwarded-Host", "X-Real-IP"];

    public Task InvokeAsync(HttpContext context, RequestDelegate next)
    {
        if (context.GetEndpoint()?.Metadata.GetMetadata<IAuthorizeData>() is null)
            return next(context);
        bool isLoopback = context.Connection.RemoteIpAddress is { } caller && IPAddress.IsLoopback(caller);
        if (!(postgres.TrustLocal && isLoopback && IsDirect(context.Request)))
        {
            if (postgres.AdministratorPassword is not { } password)
                return RefuseAsync(context, "The console is closed. Set Postgres:AdministratorPassword, or pass --trust-local.");
            if (!isLoopback && !context.Request.IsHttps)
                return RefuseAsync(context, "The console takes passwords from other machines only by TLS. Set Postgres:CertificateFile.");
            if (!HasPassword(context.Request, password))
            {
                context.Response.Headers.WWWAuthenticate = "Basic realm=\"ShardForge\", charset=\"UTF-8\"";
                return RefuseAsync(context, $"Log in as {NodeServer.Administrator}.", StatusCodes.Status401Unauthorized);
            }
        }

        context.User = new ClaimsPrincipal(new ClaimsIdentity([new Claim(ClaimTypes.Name, NodeServer.Administrator)], "ShardForge"));
        return next(context);
    }

    // Behind a proxy every caller looks local. The host name is checked against DNS rebinding.
    private static bool IsDirect(HttpRequest request) => !s_proxyHeaders.Any(request.Headers.ContainsKey)
        && (request.Host.Host == "localhost"
            || (IPAddress.TryParse(request.Host.Host.Trim('[', ']'), out IPAddress? host) && IPAddress.IsLoopback(host)));

    // Hashes are compared, so that the time does not reveal the password's length.
    private static bool HasPassword(HttpRequest request, string password)
    {
        string expected = Convert.ToBase64String(Encoding.UTF8.GetBytes($"{NodeServer.Administrator}:{password}"));
        string given = request.Headers.Authorization.ToString();
        return given.StartsWith(Scheme, StringComparison.OrdinalIgnoreCase) && CryptographicOperations.FixedTimeEquals(
            SHA256.HashData(Encoding.UTF8.GetBytes(given[Scheme.Length..])), SHA256.HashData(Encoding.UTF8.GetBytes(expected)));
    }

    private Task RefuseAsync(HttpContext context, string why, int status = StatusCodes.Status403Forbidden)
    {
        // A browser asks without a password first. The name that comes with one is not decoded, because it may be the password.
        if (context.Request.Headers.Authorization.Count > 0)
        {
            AuditActor actor = new($"{context.Connection.RemoteIpAddress}");
            audit.Refuse(AuditLog.Login, AuditLog.Refused, actor, () => $"The web console has refused a password. {why}");
        }

        return Results.Text(why, statusCode: status).ExecuteAsync(context);
    }
}
