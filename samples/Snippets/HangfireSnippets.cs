// snippet: hangfire
using Hangfire.PostgreSql;
using Hangfire.PostgreSql.Factories;
// end

namespace ShardForge.Samples;

internal static class HangfireSnippets
{
    public static PostgreSqlStorage OpenStorage(string connectionString)
    {
        // snippet: hangfire
        PostgreSqlStorageOptions options = new() { UseSlidingInvisibilityTimeout = true, InvisibilityTimeout = TimeSpan.FromSeconds(30) };
        PostgreSqlStorage storage = new(new NpgsqlConnectionFactory(connectionString, options), options);
        // end
        return storage;
    }
}
