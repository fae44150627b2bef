using System.Net;
using System.Text;
using System.Text.Json;
using System.Text.Json.Serialization;
using Microsoft.AspNetCore.Http;
using ShardForge.Admin;

namespace ShardForge.WebConsole;

/// <summary>Serves the console's page, its static files, and the data that the page polls.</summary>
internal static class ConsolePages
{
    private const int ChangesShown = 100;

    /// <summary>The content security policy, which allows no external resources, no inline code and no framing.</summary>
    private const string ContentPolicy =
        "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; base-uri 'none'; "
        + "form-action 'none'; frame-ancestors 'none'";

    public static IResult GetPage(HttpContext context)
    {
        // Links use an absolute root, because relative ones would depend on whether the address ends with a slash.
        string root = WebUtility.HtmlEncode($"{context.Request.PathBase}{context.Request.Path}".TrimEnd('/'));
        SetHeaders(context);
        return Results.Text(Read("console.html").Replace("{root}", root, StringComparison.Ordinal), "text/html; charset=utf-8");
    }

    public static IResult GetFile(HttpContext context, string name, string type)
    {
        SetHeaders(context);
        return Results.Text(Read(name), type);
    }

    public static async Task<IResult> GetDataAsync(HttpContext context, ShardForgeCluster cluster)
    {
        CancellationToken cancellationToken = context.RequestAborted;
        ConsoleData data = new(
            await cluster.Admin.GetStatusAsync(cancellationToken).ConfigureAwait(false),
            await cluster.Admin.GetSettingsAsync(cancellationToken).ConfigureAwait(false),
            [.. (await cluster.Admin.GetSettingHistoryAsync(name: null, cancellationToken).ConfigureAwait(false)).Take(ChangesShown)],
            await cluster.Admin.GetArchivesAsync(cancellationToken).ConfigureAwait(false));
        SetHeaders(context);
        return Results.Text(JsonSerializer.Serialize(data, ConsoleJson.Default.ConsoleData), "application/json; charset=utf-8");
    }

    private static void SetHeaders(HttpContext context)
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

/// <summary>The data that the console shows. It contains no user keys or values.</summary>
internal sealed record ConsoleData(
    ClusterOverview Status, IReadOnlyList<SettingValue> Settings, IReadOnlyList<SettingChange> Changes,
    IReadOnlyList<ArchiveStatus> Archives);

[JsonSourceGenerationOptions(PropertyNamingPolicy = JsonKnownNamingPolicy.CamelCase, UseStringEnumConverter = true)]
[JsonSerializable(typeof(ConsoleData))]
internal sealed partial class ConsoleJson : JsonSerializerContext;
