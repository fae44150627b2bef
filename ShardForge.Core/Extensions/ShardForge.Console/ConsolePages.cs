using System.Net;
using System.Text;
using System.Text.Json;
using Microsoft.AspNetCore.Http;
using ShardForge.Admin;

namespace ShardForge.WebConsole;

/// <summary>Serves the console's page and its static files, and the summary at <c>/data</c> for scripts.</summary>
internal static class ConsolePages
{
    public const int ChangesShown = 100;

    private const string Page = "console.html";

    /// <summary>The content security policy, which allows no external resources, inline code, HTML from text or framing.</summary>
    private const string ContentPolicy =
        "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self'; base-uri 'none'; "
        + "form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'";

    /// <summary>The scripts, the style sheet and the icon, by file name.</summary>
    public static IEnumerable<(string Name, IResult File)> Files => typeof(ConsolePages).Assembly.GetManifestResourceNames()
        .Where(static name => name != Page)
        .Select(static name => (name, Results.Text(Read(name), Path.GetExtension(name) switch
        {
            ".js" => "text/javascript; charset=utf-8",
            ".css" => "text/css; charset=utf-8",
            _ => "image/svg+xml; charset=utf-8",
        })));

    public static IResult GetPage(HttpContext context)
    {
        // Links use an absolute root, because relative ones would depend on whether the address ends with a slash.
        string root = WebUtility.HtmlEncode($"{context.Request.PathBase}{context.Request.Path}".TrimEnd('/'));
        return Results.Text(Read(Page).Replace("{root}", root, StringComparison.Ordinal), "text/html; charset=utf-8");
    }

    public static async Task<IResult> GetDataAsync(HttpContext context, ShardForgeCluster cluster)
    {
        CancellationToken cancellationToken = context.RequestAborted;
        ConsoleData data = new(
            await cluster.Admin.GetStatusAsync(cancellationToken).ConfigureAwait(false),
            await cluster.Admin.GetSettingsAsync(cancellationToken).ConfigureAwait(false),
            [.. (await cluster.Admin.GetSettingHistoryAsync(name: null, cancellationToken).ConfigureAwait(false)).Take(ChangesShown)],
            await cluster.Admin.GetArchivesAsync(cancellationToken).ConfigureAwait(false));
        return Results.Text(JsonSerializer.Serialize(data, ConsoleJson.Default.ConsoleData), "application/json; charset=utf-8");
    }

    public static void SetHeaders(HttpContext context)
    {
        IHeaderDictionary headers = context.Response.Headers;
        headers.ContentSecurityPolicy = ContentPolicy;
        headers.XContentTypeOptions = "nosniff";
        headers.CacheControl = "no-store";
        headers["Referrer-Policy"] = "no-referrer";
    }

    private static string Read(string name)
    {
        using Stream stream = typeof(ConsolePages).Assembly.GetManifestResourceStream(name)
            ?? throw new InvalidOperationException($"The package has no file {name}.");
        using StreamReader reader = new(stream, Encoding.UTF8);
        return reader.ReadToEnd();
    }
}

/// <summary>The summary at <c>/data</c>. It contains no user keys or values.</summary>
internal sealed record ConsoleData(
    ClusterOverview Status, IReadOnlyList<SettingValue> Settings, IReadOnlyList<SettingChange> Changes,
    IReadOnlyList<ArchiveStatus> Archives);
