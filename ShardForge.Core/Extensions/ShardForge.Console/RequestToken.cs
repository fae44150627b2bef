using System.Security.Cryptography;
using System.Text;
using Microsoft.AspNetCore.Http;

namespace ShardForge.WebConsole;

/// <summary>The antiforgery token, which protects actions against cross-site request forgery (CSRF).</summary>
/// <remarks>
/// The token is in a cookie, and the page repeats it in a header (a double-submit cookie). Unlike ASP.NET Core's own tokens, this needs no
/// keys, so a load balancer can send each request to another node. A sibling domain could plant a cookie, so the origin is checked too.
/// </remarks>
internal static class RequestToken
{
    private const string Cookie = "shardforge-console", Header = "X-ShardForge-Token";
    private const int Length = 32;

    /// <summary>Returns the browser's token, and creates one if it has none. All tabs share it.</summary>
    public static string Issue(HttpContext context)
    {
        if (context.Request.Cookies[Cookie] is { Length: Length } known)
            return known;
        string token = RandomNumberGenerator.GetHexString(Length);
        context.Response.Cookies.Append(Cookie, token,
            new CookieOptions { HttpOnly = true, SameSite = SameSiteMode.Strict, Secure = context.Request.IsHttps, IsEssential = true });
        return token;
    }

    public static bool IsValid(HttpRequest request) => IsSameOrigin(request) && request.Cookies[Cookie] is { Length: Length } token
        && CryptographicOperations.FixedTimeEquals(
            Encoding.UTF8.GetBytes(token), Encoding.UTF8.GetBytes(request.Headers[Header].ToString()));

    // Browsers send Sec-Fetch-Site only over HTTPS and to loopback. It is preferred, because a proxy may rewrite the host.
    private static bool IsSameOrigin(HttpRequest request) => request.Headers["Sec-Fetch-Site"].ToString() is { Length: > 0 } site
        ? site == "same-origin"
        : Uri.TryCreate(request.Headers.Origin, UriKind.Absolute, out Uri? origin)
            && string.Equals(origin.Authority, request.Host.Value, StringComparison.OrdinalIgnoreCase);
}
