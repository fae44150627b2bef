using System.Buffers;
using System.Data.Common;
using System.Text.Json;
using System.Text.Json.Serialization.Metadata;
using Microsoft.AspNetCore.Http;

namespace ShardForge.WebConsole;

/// <summary>Answers a request of the page with <c>{"value": …}</c>, or with <c>{"error": "…"}</c> if the cluster cannot tell.</summary>
/// <remarks>Both have the status 200. A cluster in trouble is what the console is for, so it is no failure of the request.</remarks>
internal static class ConsoleAnswer
{
    private const int RequestBytesMax = 1024 * 1024;

    /// <param name="context">The request.</param>
    /// <param name="limit">The time that <paramref name="work"/> may take.</param>
    /// <param name="late">The error after that time.</param>
    /// <param name="type">The serializer of the value.</param>
    /// <param name="work">Computes the value.</param>
    public static async Task<IResult> RunAsync<T>(
        HttpContext context, TimeSpan limit, string late, JsonTypeInfo<T> type, Func<CancellationToken, Task<T>> work)
    {
        using CancellationTokenSource deadline = CancellationTokenSource.CreateLinkedTokenSource(context.RequestAborted);
        deadline.CancelAfter(limit);
        try
        {
            T value = await work(deadline.Token).ConfigureAwait(false);
            return Write("value", writer => JsonSerializer.Serialize(writer, value, type));
        }
        catch (Exception error) when (error is OperationCanceledException or ShardForgeException or DbException or InvalidOperationException
            or ArgumentException or NotSupportedException or FormatException or IOException or TimeoutException)
        {
            return Write("error", writer => writer.WriteStringValue(deadline.IsCancellationRequested ? late : error.Message));
        }
    }

    /// <summary>Reads the JSON body of a POST, or returns null if it is malformed or too long.</summary>
    public static async Task<T?> TryReadAsync<T>(HttpContext context, JsonTypeInfo<T> type)
        where T : class
    {
        if (context.Request.ContentLength is null or > RequestBytesMax)
            return null;
        try
        {
            return await JsonSerializer.DeserializeAsync(context.Request.Body, type, context.RequestAborted).ConfigureAwait(false);
        }
        catch (JsonException)
        {
            return null;
        }
    }

    public static IResult Malformed { get; } = Results.Text(
        "The request is malformed, or longer than 1 MiB. Nothing was changed.", statusCode: StatusCodes.Status400BadRequest);

    /// <summary>Shortens a text that a user chose, without splitting a character, and says so.</summary>
    public static string Cut(string text, int lengthMax) =>
        text.Length <= lengthMax ? text
            : $"{text[..(char.IsLowSurrogate(text[lengthMax]) ? lengthMax - 1 : lengthMax)]}… [cut after {lengthMax} characters]";

    private static IResult Write(string name, Action<Utf8JsonWriter> write)
    {
        ArrayBufferWriter<byte> buffer = new();
        using (Utf8JsonWriter writer = new(buffer))
        {
            writer.WriteStartObject();
            writer.WritePropertyName(name);
            write(writer);
            writer.WriteEndObject();
        }

        return Results.Bytes(buffer.WrittenMemory, "application/json; charset=utf-8");
    }
}
