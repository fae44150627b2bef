using Marten;

namespace ShardForge.Tests.ExistingSite;

/// <summary>The document that a background job writes for each new user.</summary>
public sealed record Greeting(string Id)
{
    internal static IDocumentStore Store { get; set; } = null!;

    public static async Task WriteAsync(string user)
    {
        await using IDocumentSession session = Store.LightweightSession();
        session.Store(new Greeting(user));
        await session.SaveChangesAsync();
    }
}
