using Microsoft.EntityFrameworkCore.Infrastructure;
using Microsoft.EntityFrameworkCore.Migrations;
using Npgsql.EntityFrameworkCore.PostgreSQL.Metadata;
using NpgsqlTypes;
using Pgvector;

namespace ShardForge.Samples.VectorSearch;

[DbContext(typeof(HelpDesk))]
[Migration("20260101000000_Articles")]
internal sealed class AddArticles : Migration
{
    private static readonly string[] s_operators = ["vector_cosine_ops"];

    protected override void Up(MigrationBuilder migrationBuilder)
    {
        migrationBuilder.AlterDatabase().Annotation("Npgsql:PostgresExtension:vector", ",,");
        migrationBuilder.CreateTable("Articles",
            table => new
            {
                Id = table.Column<int>("integer")
                    .Annotation("Npgsql:ValueGenerationStrategy", NpgsqlValueGenerationStrategy.IdentityByDefaultColumn),
                Tenant = table.Column<string>("text"),
                Text = table.Column<string>("text"),
                Embedding = table.Column<Vector>("vector(256)"),
                Words = table.Column<NpgsqlTsVector>("tsvector", computedColumnSql: """to_tsvector('english', "Text")""", stored: true),
            },
            constraints: table => table.PrimaryKey("PK_Articles", article => article.Id));
        migrationBuilder.CreateIndex("IX_Articles_Embedding", "Articles", "Embedding")
            .Annotation("Npgsql:IndexMethod", "hnsw").Annotation("Npgsql:IndexOperators", s_operators);
        migrationBuilder.CreateIndex("IX_Articles_Tenant", "Articles", "Tenant");
        migrationBuilder.CreateIndex("IX_Articles_Words", "Articles", "Words").Annotation("Npgsql:IndexMethod", "gin");
    }
}
