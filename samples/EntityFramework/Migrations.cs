using Microsoft.EntityFrameworkCore.Infrastructure;
using Microsoft.EntityFrameworkCore.Migrations;
using NpgsqlTypes;

namespace ShardForge.Samples.EntityFramework;

[DbContext(typeof(Notebook))]
[Migration("20260101000000_Notes")]
internal sealed class AddNotes : Migration
{
    protected override void Up(MigrationBuilder migrationBuilder) => migrationBuilder.CreateTable("Notes",
        table => new { Id = table.Column<Guid>("uuid"), Text = table.Column<string>("text") },
        constraints: table => table.PrimaryKey("PK_Notes", note => note.Id));
}

[DbContext(typeof(Notebook))]
[Migration("20260201000000_Search")]
internal sealed class AddSearch : Migration
{
    protected override void Up(MigrationBuilder migrationBuilder)
    {
        migrationBuilder.AddColumn<NpgsqlTsVector>(
            "Words", "Notes", "tsvector", nullable: true, computedColumnSql: """to_tsvector('english', "Text")""", stored: true);
        migrationBuilder.CreateIndex("IX_Notes_Words", "Notes", "Words").Annotation("Npgsql:IndexMethod", "gin");
    }
}
